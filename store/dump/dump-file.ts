import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, createWriteStream } from 'node:fs';
import { link, rm } from 'node:fs/promises';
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
 * The file gets its final name only when it is complete.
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

/** A model file may be larger than the objects of jobs. */
export const ObjectLine = z.strictObject({ sha256: Sha256, size: z.number().int().min(0).max(OBJECT_LIMIT) });

const End = z.strictObject({ lines: z.number().int().nonnegative(), sha256: Sha256 });

/** No valid export has a longer line. The longest are job specs with 20,000 inputs. */
const MAX_LINE = 64 * 1024 ** 2;

export interface DumpWriter {
  /** Resolves when the writer can take more. `json` must not contain a line break. */
  put(kind: Kind, json: string): Promise<void>;
  /** Completes the file and gives it its final name. */
  end(): Promise<void>;
  /** Removes the temporary file. Safe to call after `end`. */
  abandon(): Promise<void>;
}

/** @throws GridError CONFLICT if the file already exists; the reason of `signal` once it is aborted */
export async function writeDump(file: string, header: DumpHeader, signal?: AbortSignal): Promise<DumpWriter> {
  const temporaryFile = path.join(path.dirname(file), `.${path.basename(file)}.${randomUUID()}`);
  const gzip = createGzip({ level: 3 });
  const hash = createHash('sha256');
  let lines = 0;
  // The file contains the grid's private key, so only its owner may read it.
  const written = pipeline(gzip, createWriteStream(temporaryFile, { flags: 'wx', mode: 0o600, flush: true }));
  // `end` reports the error. Until then it must not be an unhandled rejection.
  written.catch(() => {});

  async function line(kind: Kind | 'H' | 'E', json: string): Promise<void> {
    signal?.throwIfAborted();
    const text = `${kind} ${json}\n`;
    hash.update(text);
    lines += 1;
    if (!gzip.write(text)) await Promise.race([once(gzip, 'drain'), written]);
  }

  await line('H', JSON.stringify(header));
  return {
    put: line,
    async end() {
      const before = { lines, sha256: hash.copy().digest('hex') };
      await line('E', JSON.stringify(before));
      gzip.end();
      await written;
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

export interface DumpLine {
  readonly kind: Kind;
  readonly json: string;
}

/** Parses the JSON of a line. @throws GridError BAD_EXPORT */
export function parseLine<T extends z.ZodType>(schema: T, json: string): z.output<T> {
  const parsed = schema.safeParse(parseJson(json));
  if (parsed.success) return parsed.data;
  throw new GridError('BAD_EXPORT', 'the export has a malformed line', { fix: 'take another export' });
}

/** Verifies the checksum of the whole file and returns its header. @throws GridError BAD_EXPORT */
export async function checkDump(file: string, signal?: AbortSignal): Promise<DumpHeader> {
  const hash = createHash('sha256');
  let header: DumpHeader | null = null;
  let lines = 0;
  let end: z.infer<typeof End> | null = null;
  for await (const text of linesOf(file, signal)) {
    if (header === null) header = headerOf(file, text);
    if (end !== null) throw damaged(file, 'it has data after its end');
    if (text.startsWith('E ')) {
      end = End.safeParse(parseJson(text.slice(2))).data ?? null;
      if (end === null || end.lines !== lines || end.sha256 !== hash.copy().digest('hex')) throw damaged(file, 'it was altered');
    }
    hash.update(`${text}\n`);
    lines += 1;
  }
  if (header === null) throw notAnExportError(file);
  if (end === null) throw damaged(file, 'its end is missing');
  return header;
}

/** Reads only the header. @throws GridError BAD_EXPORT */
export async function readHeader(file: string): Promise<DumpHeader> {
  for await (const text of linesOf(file)) return headerOf(file, text);
  throw notAnExportError(file);
}

/** The lines between the header and the end of a file that `checkDump` has verified. */
export async function* readDump(file: string, signal?: AbortSignal): AsyncGenerator<DumpLine> {
  for await (const text of linesOf(file, signal)) {
    const kind = text.charAt(0);
    if (kind !== 'H' && kind !== 'E') yield { kind: kind as Kind, json: text.slice(2) };
  }
}

async function* linesOf(file: string, signal?: AbortSignal): AsyncGenerator<string> {
  const gunzip = createGunzip();
  const read = pipeline(createReadStream(file), gunzip).catch((error: unknown) => {
    // A premature close only means that the consumer stopped reading.
    if ((error as NodeJS.ErrnoException).code !== 'ERR_STREAM_PREMATURE_CLOSE') throw error;
  });
  read.catch(() => {});
  let parts: string[] = [];
  let length = 0;
  gunzip.setEncoding('utf8');
  try {
    for await (const chunk of gunzip as AsyncIterable<string>) {
      signal?.throwIfAborted();
      const pieces = chunk.split('\n');
      for (const [n, piece] of pieces.entries()) {
        length += piece.length;
        if (length > MAX_LINE) throw damaged(file, 'it has a line that is too long');
        parts.push(piece);
        if (n === pieces.length - 1) break;
        yield parts.join('');
        parts = [];
        length = 0;
      }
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
