import { createReadStream } from 'node:fs';
import { open } from 'node:fs/promises';
import { posix } from 'node:path';
import { pipeline, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { createGunzip } from 'node:zlib';

import type { EntryData } from 'tar';

import { cutEntries } from '#contract/data/cut-tree.ts';
import { type ByteFile, bytesFile, concatFiles, sliceFile } from '#contract/gguf/gguf-writer.ts';
import { MIB, OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, MAX_FILE_SET_ENTRIES, sortEntries } from '#runtime/files/file-set.ts';
import { linkProblem, outputPathProblem, parentsOf } from '#runtime/files/relative-path.ts';
import type { Spool } from '#runtime/files/spool.ts';
import { TarReader } from '#runtime/files/tar-reader.ts';
import { isPackageSource, isSecretFile, START_BYTES, textOf } from '#runtime/secrets/looks-secret.ts';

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
    if (error instanceof Error && 'tarCode' in error) throw archive.refusal(`is damaged or not a tar archive (${error.message})`);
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
  readonly #reader: TarReader;
  readonly #entries = new Map<string, Entry>();
  /** Where the contents of each file start in the spool. */
  readonly #starts = new Map<string, number>();
  #readBytes = 0;
  #declaredBytes = 0;

  constructor(name: string, spool: Spool, maxBytes: number) {
    this.#name = name;
    this.#spool = spool;
    this.#maxBytes = maxBytes;
    this.#reader = new TarReader(spool, {
      onEntry: (entry, kind) => this.#add(entry, kind),
      onFile: ({ path: given, size, mode = 0 }, { start, sha256 }) => {
        const path = normalised(given);
        this.#starts.set(path, start);
        this.#entries.set(path, { type: 'file', path, size, sha256, executable: (mode & 0o100) !== 0 });
      },
    });
  }

  refusal(problem: string): GridError {
    return new GridError('BAD_SPEC', `${this.#name} ${problem}`, { fix: REPACK });
  }

  write(chunk: Buffer): void {
    if (this.#readBytes === 0 && /^(1f8b|28b52ffd)/.test(chunk.toString('hex', 0, 4)))
      throw this.refusal('is compressed twice, or not with gzip');
    this.#readBytes += chunk.length;
    this.#checkSize(this.#readBytes);
    if (this.#reader.write(chunk).some((byte) => byte !== 0)) throw this.refusal('has data after its end');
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
    if (!this.#reader.hasEnded) throw this.refusal('is cut off or not a tar archive');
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

  #add(entry: EntryData, kind: 'file' | 'other' | 'unreadable'): void {
    const path = normalised(entry.path);
    const refuse = (problem: string): GridError => this.#entryRefusal(entry.path, problem);
    const { type, size, linkpath: target = '' } = entry;
    const isFolder = type === 'Directory';
    if (kind === 'unreadable') throw refuse('it is a sparse file, or has an unknown type');
    if (path === '' && isFolder) return;
    const problem = outputPathProblem(path) ?? (type === 'SymbolicLink' ? linkProblem(path, target) : null);
    if (problem !== null) throw refuse(problem);
    const earlier = this.#entries.get(path);
    if (earlier !== undefined && !(isFolder && earlier.type === 'folder')) throw refuse('the path is repeated');
    if (this.#entries.size === MAX_FILE_SET_ENTRIES) {
      const message = `${this.#name} has more than ${counted(MAX_FILE_SET_ENTRIES, 'file')} and folders, the limit of a bundle`;
      throw new GridError('TOO_LARGE', message, { fix: 'leave out what the job does not need' });
    }
    this.times.set(path, entry.mtime?.getTime() || 0);
    if (kind === 'file') this.#checkSize((this.#declaredBytes += size));
    else if (isFolder) this.#entries.set(path, { type: 'folder', path });
    else if (type === 'SymbolicLink') this.#entries.set(path, { type: 'link', path, target });
    else if (type === 'Link') {
      const original = this.#entries.get(normalised(target));
      if (original?.type !== 'file') throw refuse('it is a hard link to something other than an earlier file of the archive');
      this.#checkSize((this.#declaredBytes += original.size));
      this.#entries.set(path, { ...original, path });
      this.#starts.set(path, this.#starts.get(original.path) ?? 0);
    } else throw refuse('it is a device, a FIFO or another special file');
  }
}

/** Drops `.` parts and a trailing slash. An absolute path stays absolute. */
function normalised(path: string): string {
  const names = path.split('/').filter((name) => name !== '' && name !== '.');
  return `${path.startsWith('/') ? '/' : ''}${names.join('/')}`;
}
