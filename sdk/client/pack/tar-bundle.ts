import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open } from 'node:fs/promises';
import { posix } from 'node:path';
import { pipeline, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { createGunzip } from 'node:zlib';

import { Parser, type ReadEntry } from 'tar';

import { cutEntries } from '#contract/data/cut-tree.ts';
import { type ByteFile, bytesFile, concatFiles, sliceFile } from '#contract/gguf/gguf-writer.ts';
import { MIB, OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, MAX_FILE_SET_ENTRIES, sortEntries } from '#runtime/files/file-set.ts';
import { linkProblem, outputPathProblem, parentsOf } from '#runtime/files/relative-path.ts';
import type { Spool } from '#runtime/files/spool.ts';

import { isPackageSource, isSecretFile, START_BYTES, textOf } from '../file-rules/secrets.ts';
import { counted, sizeText } from './amounts.ts';
import type { PlacedSet } from './pack-tree.ts';
import type { Packing } from './packing.ts';
import { REASONS } from './walk-files.ts';

/**
 * Converts a tar archive to file sets. The contents go to one temporary file, so no name from the archive is ever created on this machine.
 * The library only parses: every rule is checked here.
 */

/** An archive is a bomb if it expands to more than both this size and this multiple of its own size. */
const BOMB_BYTES = 100 * MIB;
const BOMB_RATIO = 200;

const FILE_TYPES: ReadonlySet<string> = new Set(['File', 'OldFile', 'ContiguousFile']);
const REPACK = 'create the archive with `tar -czf FILE -C FOLDER .` from regular files, or name the folder itself';

export interface PackedArchive {
  /** The parts of its tree. None if the archive is empty. */
  readonly sets: readonly PlacedSet[];
  readonly files: number;
}

/** @throws GridError BAD_SPEC if the archive is damaged or unsafe, TOO_LARGE if it is a bomb or exceeds the limits of a bundle */
export async function packArchive(packing: Packing, location: string, name: string): Promise<PackedArchive> {
  packing.step = `unpacking ${name}`;
  const spool = packing.spool();
  const { size, isGzip } = await inspect(location);
  const archive = new Archive(name, spool, Math.min(OBJECT_LIMIT, Math.max(BOMB_BYTES, BOMB_RATIO * size)));
  const raw = createReadStream(location);
  // An error of either stream ends the loop below.
  const source = isGzip ? pipeline(raw, createGunzip({ chunkSize: 64 * 1024 }), () => {}) : raw;
  try {
    for await (const chunk of source) {
      archive.write(chunk as Buffer);
      await packing.pause();
    }
    await archive.withhold(packing);
    const entries = archive.finish();
    // A shared input replaces an entry with the same path, and its time is already recorded.
    for (const [path, time] of archive.times) if (!packing.times.has(path)) packing.times.set(path, time);
    // This checks the rules that span several parts.
    encodeListing(entries);
    const sets: PlacedSet[] = [];
    for (const { folder, entries: own } of entries.length === 0 ? [] : cutEntries(entries)) {
      const contents = own.flatMap((entry) =>
        entry.type === 'file' ? archive.contentsOf(posix.join(folder, entry.path), entry.size) : [],
      );
      sets.push({ folder, object: await packing.hash(concatFiles([bytesFile(encodeListing(own)), ...contents])) });
    }
    return { sets, files: entries.filter(({ type }) => type === 'file').length };
  } catch (error) {
    if (error instanceof FileSetError) throw archive.refusal(`has the entry ${error.message}`);
    if ((error as NodeJS.ErrnoException).code?.startsWith('Z_') === true) throw archive.refusal('is damaged or cut off');
    throw error;
  }
}

async function inspect(location: string): Promise<{ readonly size: number; readonly isGzip: boolean }> {
  const handle = await open(location);
  try {
    const { buffer: start } = await handle.read(Buffer.alloc(2), { position: 0 });
    return { size: (await handle.stat()).size, isGzip: start.toString('hex') === '1f8b' };
  } finally {
    await handle.close();
  }
}

/** The entries of an archive, validated as its uncompressed bytes are written. */
class Archive {
  /** The modification time of each entry by its path, in milliseconds. */
  readonly times = new Map<string, number>();
  readonly #name: string;
  readonly #spool: Spool;
  readonly #maxBytes: number;
  readonly #parser = new Parser({ strict: true, brotli: false, zstd: false });
  readonly #entries = new Map<string, Entry>();
  /** Where the contents of each file start in the spool. */
  readonly #starts = new Map<string, number>();
  #head = Buffer.alloc(0);
  #readBytes = 0;
  #declaredBytes = 0;
  #hasEnded = false;

  constructor(name: string, spool: Spool, maxBytes: number) {
    this.#name = name;
    this.#spool = spool;
    this.#maxBytes = maxBytes;
    // The parser is synchronous on uncompressed input, so what these listeners throw comes out of `write`.
    this.#parser.on('entry', (entry: ReadEntry) => this.#add(entry));
    this.#parser.on('eof', () => void (this.#hasEnded = true));
    this.#parser.on('ignoredEntry', ({ path }: ReadEntry) => {
      throw this.#entryRefusal(path, 'it is a sparse file, has an unknown type, or has an oversized header');
    });
    this.#parser.on('meta', (text: string) => {
      if (/^\d+ GNU\.sparse\./m.test(text)) throw this.refusal('contains a sparse file');
    });
    this.#parser.on('error', ({ message }: Error) => {
      throw this.refusal(`is damaged or not a tar archive (${message})`);
    });
  }

  refusal(problem: string): GridError {
    return new GridError('BAD_SPEC', `${this.#name} ${problem}`, { fix: REPACK });
  }

  write(chunk: Buffer): void {
    if (this.#head.length < 4) {
      this.#head = Buffer.concat([this.#head, chunk.subarray(0, 4)]);
      // The parser would decompress gzip and zstd by itself, without a bound.
      if (/^(1f8b|28b52ffd)/.test(this.#head.toString('hex'))) throw this.refusal('is compressed twice, or not with gzip');
    }
    this.#readBytes += chunk.length;
    this.#checkSize(this.#readBytes);
    // Block by block, so that the parser gets nothing after the end mark.
    let at = 0;
    for (; at < chunk.length && !this.#hasEnded; at += 512) this.#parser.write(chunk.subarray(at, at + 512));
    if (chunk.subarray(at).some((byte) => byte !== 0)) throw this.refusal('has data after its end');
  }

  /** Removes what the job excludes, and the files that look secret. */
  async withhold(packing: Packing): Promise<void> {
    for (const [path, entry] of this.#entries) {
      if (!packing.excludes(entry.type === 'folder' ? `${path}/` : path)) {
        if (entry.type !== 'file' || isPackageSource(path)) continue;
        const start = await buffer(Readable.from(this.contentsOf(path, entry.size).read(0, Math.min(entry.size, START_BYTES))));
        if (!isSecretFile(path, textOf(start), entry.executable)) continue;
        packing.leftOut.push({ path, reason: REASONS.secret });
      }
      this.#entries.delete(path);
      this.times.delete(path);
    }
  }

  /** The sorted entries. A folder that has contents needs no entry. */
  finish(): Entry[] {
    if (!this.#hasEnded) throw this.refusal('is cut off or not a tar archive');
    const parents = new Set([...this.#entries.keys()].flatMap(parentsOf));
    return sortEntries([...this.#entries.values()].filter(({ type, path }) => type !== 'folder' || !parents.has(path)));
  }

  contentsOf(path: string, size: number): ByteFile {
    return sliceFile(this.#spool, this.#starts.get(path) ?? 0, size);
  }

  #entryRefusal(path: string, problem: string): GridError {
    return this.refusal(`has the entry ${JSON.stringify(path.slice(0, 200))}: ${problem}`);
  }

  #checkSize(bytes: number): void {
    if (bytes <= this.#maxBytes) return;
    const limit = this.#maxBytes < OBJECT_LIMIT ? `over ${BOMB_RATIO} times its own size` : 'the limit of a bundle';
    throw new GridError('TOO_LARGE', `${this.#name} expands to more than ${sizeText(this.#maxBytes)}, ${limit}`, {
      fix: 'if you trust the archive, unpack it yourself and name the folder',
    });
  }

  #add(entry: ReadEntry): void {
    const path = normalised(entry.path);
    const refuse = (problem: string): GridError => this.#entryRefusal(entry.path, problem);
    const { type, size, linkpath: target = '' } = entry;
    const isFolder = type === 'Directory';
    if (path === '' && isFolder) return entry.resume();
    const problem = outputPathProblem(path) ?? (type === 'SymbolicLink' ? linkProblem(path, target) : null);
    if (problem !== null) throw refuse(problem);
    const earlier = this.#entries.get(path);
    if (earlier !== undefined && !(isFolder && earlier.type === 'folder')) throw refuse('the path is repeated');
    if (!Number.isSafeInteger(size) || size < 0) throw refuse('its size is not valid');
    if (this.#entries.size === MAX_FILE_SET_ENTRIES) {
      const message = `${this.#name} has more than ${counted(MAX_FILE_SET_ENTRIES, 'file')} and folders, the limit of a bundle`;
      throw new GridError('TOO_LARGE', message, { fix: 'leave out what the job does not need' });
    }
    this.times.set(path, entry.mtime?.getTime() || 0);
    if (FILE_TYPES.has(type)) return this.#addFile(path, entry);
    if (isFolder) this.#entries.set(path, { type: 'folder', path });
    else if (type === 'SymbolicLink') this.#entries.set(path, { type: 'link', path, target });
    else if (type === 'Link') {
      const original = this.#entries.get(normalised(target));
      if (original?.type !== 'file') throw refuse('it is a hard link to something other than an earlier file of the archive');
      this.#checkSize((this.#declaredBytes += original.size));
      this.#entries.set(path, { ...original, path });
      this.#starts.set(path, this.#starts.get(original.path) ?? 0);
    } else throw refuse('it is a device, a FIFO or another special file');
    entry.resume();
  }

  #addFile(path: string, entry: ReadEntry): void {
    const { size, mode = 0 } = entry;
    this.#checkSize((this.#declaredBytes += size));
    this.#starts.set(path, this.#spool.size);
    const hash = createHash('sha256');
    entry.on('end', () =>
      this.#entries.set(path, { type: 'file', path, size, sha256: hash.digest('hex'), executable: (mode & 0o100) !== 0 }),
    );
    entry.on('data', (chunk: Buffer) => {
      hash.update(chunk);
      this.#spool.write(chunk);
    });
  }
}

/** Drops `.` parts and a trailing slash. An absolute path stays absolute. */
function normalised(path: string): string {
  const names = path.split('/').filter((name) => name !== '' && name !== '.');
  return `${path.startsWith('/') ? '/' : ''}${names.join('/')}`;
}
