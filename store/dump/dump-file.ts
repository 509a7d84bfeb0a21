import { createHash, randomUUID } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { link, readdir, rm } from 'node:fs/promises';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';

import { z } from 'zod';

import { parseJson } from '#contract/json-value.ts';
import { OBJECT_LIMIT, PublicKey, Sha256 } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { syncFolder } from '#runtime/os/sync-folder.ts';

/**
 * The file format of `corpgrid db export` (docs/reference/file-formats.md): gzipped text in which each line is a letter, a space and JSON.
 *
 * - H: the header, which names the format and the grid; always the first line
 * - K: the grid's private key as PEM
 * - T: the name of a table; each of its rows follows as a line R, in PostgreSQL's JSON
 * - S: the current value of a database sequence
 * - O: the hash and size of an object; its bytes follow as base64 in lines B, unless objects are only listed
 * - E: the number of preceding lines and their SHA-256; always the last line
 *
 * The file gets its final name only when it is complete, and has been read back.
 */
export type Kind = 'K' | 'T' | 'R' | 'S' | 'O' | 'B';

export const DumpHeader = z.strictObject({
  format: z.literal('corpgrid export'),
  version: z.literal(1),
  gridKey: PublicKey,
  /** Wall clock, ms. */
  at: z.number().int().nonnegative(),
  /** The migrations that the database had applied, oldest first. */
  schema: z.array(z.string()).min(1),
  objects: z.enum(['included', 'listed']),
});
export type DumpHeader = z.infer<typeof DumpHeader>;
export type NewHeader = Omit<DumpHeader, 'format' | 'version'>;

/** A model file may be larger than the objects of jobs. */
export const ObjectLine = z.strictObject({ sha256: Sha256, size: z.number().int().min(0).max(OBJECT_LIMIT) });

const End = z.strictObject({ lines: z.number().int().nonnegative(), sha256: Sha256 });

/** PostgreSQL writes no longer row. */
const MAX_LINE = 1024 ** 3;
/** Only rows can be longer, and those never become strings. */
const MAX_TEXT = 64 * 1024 ** 2;
/** Each call of zlib is a round trip to another thread, so it gets many lines at once. */
const BLOCK_BYTES = 256 * 1024;
const NEWLINE = 0x0a;

export interface DumpWriter {
  /** Resolves when the writer can take more. `json` must not contain a line break. */
  put(kind: Kind, json: string): Promise<void>;
  /** Appends text that is already in lines, and may start or end within one. Resolves to the number of lines that end in it. */
  putBytes(bytes: Buffer): Promise<number>;
  /** Completes the file, verifies it and gives it its final name. @throws GridError BAD_EXPORT */
  end(): Promise<void>;
  /** Removes the temporary file. Safe to call after `end`. */
  abandon(): Promise<void>;
}

/** @throws GridError CONFLICT if the file already exists; the reason of `signal` once it is aborted */
export async function writeDump(file: string, header: NewHeader, signal?: AbortSignal): Promise<DumpWriter> {
  const temporaryFile = path.join(path.dirname(file), `.${path.basename(file)}.${randomUUID()}`);
  const gzip = createGzip({ level: 3, chunkSize: BLOCK_BYTES });
  const hash = createHash('sha256');
  let lines = 0;
  // The file contains the grid's private key, so only its owner may read it.
  const written = pipeline(gzip, createWriteStream(temporaryFile, { flags: 'wx', mode: 0o600, flush: true }));
  // A failed stream does not call back the write that is in progress. The next flush reports the error.
  let endWrite = (): void => {};
  written.catch(() => endWrite());

  // Two buffers take turns. New ones for each block would cost more time in garbage collections than the compression does.
  let block = Buffer.allocUnsafe(BLOCK_BYTES);
  let spare = Buffer.allocUnsafe(BLOCK_BYTES);
  let filled = 0;
  let compressed = Promise.resolve();

  /** Waits for the previous block, so that one is compressed while the next is collected. */
  async function flush(): Promise<void> {
    await compressed;
    if (gzip.destroyed) await written;
    const bytes = block.subarray(0, filled);
    hash.update(bytes);
    compressed = new Promise((resolve) => {
      endWrite = resolve;
      gzip.write(bytes, () => resolve());
    });
    [block, spare] = [spare, block];
    filled = 0;
  }

  async function putBytes(bytes: Buffer): Promise<number> {
    signal?.throwIfAborted();
    for (let start = 0; start < bytes.length;) {
      const copied = bytes.copy(block, filled, start);
      start += copied;
      filled += copied;
      if (filled === BLOCK_BYTES) await flush();
    }
    const count = countLines(bytes);
    lines += count;
    return count;
  }

  async function line(kind: Kind | 'H' | 'E', json: string): Promise<void> {
    await putBytes(Buffer.from(`${kind} ${json}\n`));
  }

  await line('H', JSON.stringify({ format: 'corpgrid export', version: 1, ...header }));
  return {
    put: line,
    putBytes,
    async end() {
      await flush();
      await line('E', JSON.stringify({ lines, sha256: hash.copy().digest('hex') }));
      await flush();
      gzip.end();
      await written;
      await checkDump(temporaryFile, signal);
      await link(temporaryFile, file).catch((error: unknown) => {
        if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
        throw new GridError('CONFLICT', `${file} already exists`, { fix: 'choose another name: an export never overwrites a file' });
      });
      await rm(temporaryFile);
      await syncFolder(path.dirname(file));
    },
    async abandon() {
      gzip.destroy();
      await written.catch(() => {});
      await rm(temporaryFile, { force: true });
    },
  };
}

/** A killed export leaves hidden files, one of which has the grid's private key. */
export async function removeUnfinished(file: string): Promise<void> {
  const prefix = `.${path.basename(file)}.`;
  for (const name of await readdir(path.dirname(file)).catch(() => []))
    if (name.startsWith(prefix) && /^[\da-f-]{36}$/.test(name.slice(prefix.length)))
      await rm(path.join(path.dirname(file), name), { force: true });
}

function countLines(bytes: Buffer): number {
  let count = 0;
  for (let at = bytes.indexOf(NEWLINE); at !== -1; at = bytes.indexOf(NEWLINE, at + 1)) count += 1;
  return count;
}

export interface DumpLine {
  readonly kind: Kind;
  readonly json: Buffer;
}

/** Parses the JSON of a line. @throws GridError BAD_EXPORT */
export function parseLine<T extends z.ZodType>(schema: T, json: Buffer): z.output<T> {
  const parsed = schema.safeParse(parseJson(json.toString('utf8', 0, MAX_TEXT)));
  if (parsed.success) return parsed.data;
  throw new GridError('BAD_EXPORT', 'the export has a malformed line', { fix: 'take another export' });
}

/** Verifies the checksum of the whole file and returns its header. @throws GridError BAD_EXPORT */
export async function checkDump(file: string, signal?: AbortSignal): Promise<DumpHeader> {
  const hash = createHash('sha256');
  let header: DumpHeader | null = null;
  let lines = 0;
  let hasEnded = false;
  for await (const block of blocksOf(file, signal)) {
    header ??= headerOf(file, lineAt(block, 0));
    let start = 0;
    for (; start < block.length && !hasEnded; start = block.indexOf(NEWLINE, start) + 1) {
      hasEnded = kindAt(block, start) === 'E';
      if (hasEnded) {
        const end = End.safeParse(parseJson(lineAt(block, start + 2))).data;
        if (end?.lines !== lines || end.sha256 !== hash.copy().update(block.subarray(0, start)).digest('hex'))
          throw damaged(file, 'it was altered');
      }
      lines += 1;
    }
    if (start < block.length) throw damaged(file, 'it has data after its end');
    hash.update(block);
  }
  if (header === null) throw notAnExportError(file);
  if (!hasEnded) throw damaged(file, 'its end is missing');
  return header;
}

/** Reads only the header. @throws GridError BAD_EXPORT */
export async function readHeader(file: string): Promise<DumpHeader> {
  for await (const block of blocksOf(file)) return headerOf(file, lineAt(block, 0));
  throw notAnExportError(file);
}

/** The lines of these kinds in a file that `checkDump` has verified, many at a time. */
export async function* readBatches(file: string, signal: AbortSignal | undefined, kinds: string): AsyncGenerator<DumpLine[]> {
  for await (const block of blocksOf(file, signal)) {
    const lines: DumpLine[] = [];
    for (let start = 0, end = 0; start < block.length; start = end + 1) {
      end = block.indexOf(NEWLINE, start);
      const kind = kindAt(block, start);
      if (kinds.includes(kind)) lines.push({ kind: kind as Kind, json: block.subarray(start + 2, end) });
    }
    yield lines;
  }
}

/** As `readBatches`, but line by line. */
export async function* readDump(file: string, signal?: AbortSignal, kinds = 'KTRSOB'): AsyncGenerator<DumpLine> {
  for await (const lines of readBatches(file, signal, kinds)) yield* lines;
}

function kindAt(block: Buffer, start: number): string {
  return String.fromCharCode(block.readUInt8(start));
}

function lineAt(block: Buffer, start: number): string {
  return block.toString('utf8', start, Math.min(block.indexOf(NEWLINE, start), start + MAX_TEXT));
}

/** The text of the file, in blocks of whole lines. */
async function* blocksOf(file: string, signal?: AbortSignal): AsyncGenerator<Buffer> {
  const gunzip = createGunzip({ chunkSize: BLOCK_BYTES });
  const read = pipeline(createReadStream(file), gunzip).catch((error: unknown) => {
    // A premature close only means that the consumer stopped reading.
    if ((error as NodeJS.ErrnoException).code !== 'ERR_STREAM_PREMATURE_CLOSE') throw error;
  });
  read.catch(() => {});
  let parts: Buffer[] = [];
  let length = 0;
  try {
    for await (const chunk of gunzip as AsyncIterable<Buffer>) {
      signal?.throwIfAborted();
      const first = chunk.indexOf(NEWLINE) + 1;
      const end = chunk.lastIndexOf(NEWLINE) + 1;
      if (length + (first || chunk.length) > MAX_LINE) throw damaged(file, 'it has a line that is too long');
      if (first > 0) {
        // Only the line that spans chunks is copied.
        yield Buffer.concat([...parts, chunk.subarray(0, first)]);
        yield chunk.subarray(first, end);
        parts = [];
        length = 0;
      }
      parts.push(chunk.subarray(end));
      length += chunk.length - end;
    }
    await read;
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException;
    if (code === 'Z_BUF_ERROR') throw damaged(file, 'its end is missing');
    if (code.startsWith('Z_')) throw notAnExportError(file);
    if (code === 'ENOENT') throw new GridError('NOT_FOUND', `there is no file ${file}`);
    throw error;
  }
}

function headerOf(file: string, text: string): DumpHeader {
  const json = text.startsWith('H ') ? parseJson(text.slice(2)) : null;
  const { data } = DumpHeader.safeParse(json);
  if (data !== undefined) return data;
  const version = z.object({ format: z.literal('corpgrid export'), version: z.number() }).safeParse(json).data?.version;
  if (version === undefined || version === 1) throw notAnExportError(file);
  throw new GridError('BAD_EXPORT', `${file} is an export of version ${version}; this CorpGrid reads version 1`, {
    fix: 'import it with the CorpGrid that wrote it, or a newer one',
  });
}

function notAnExportError(file: string): GridError {
  return new GridError('BAD_EXPORT', `${file} is not a grid export`, { fix: '`corpgrid db export FILE` writes one' });
}

function damaged(file: string, what: string): GridError {
  return new GridError('BAD_EXPORT', `${file} is damaged: ${what}`, {
    fix: 'copy it again from where it was written, or take another export',
  });
}
