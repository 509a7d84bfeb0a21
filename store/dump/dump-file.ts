import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, createWriteStream } from 'node:fs';
import { link, open, rm } from 'node:fs/promises';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';

import { z } from 'zod';

import { PublicKey, Sha256 } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * The file of `corpgrid db export` (docs/export.md): text in gzip. Each line is a letter, a space and JSON.
 *
 *   H  what this is, and of which grid: always the first line
 *   K  the grid's private key, as PEM
 *   T  the name of a table; its rows follow, each a line R as PostgreSQL writes it
 *   S  where a sequence of the database stands
 *   O  name and size of an object; its bytes follow in lines B, in base64, unless the header says that objects are only listed
 *   E  how many lines stand before it, and their SHA-256: always the last line
 *
 * The file appears under its name only when it is whole.
 */
export type Kind = 'K' | 'T' | 'R' | 'S' | 'O' | 'B';

export const DumpHeader = z.strictObject({
  format: z.literal('corpgrid export'),
  version: z.literal(1),
  gridKey: PublicKey,
  /** Wall clock, ms. */
  at: z.number().int().nonnegative(),
  /** Migrations that had made the tables, the last one last. */
  schema: z.array(z.string()).min(1),
  objects: z.enum(['included', 'listed']),
});
export type DumpHeader = z.infer<typeof DumpHeader>;

const End = z.strictObject({ lines: z.number().int().nonnegative(), sha256: Sha256 });

/** Longer lines are nothing that an export has: the largest are job specs with 20,000 inputs. */
const MAX_LINE = 64 * 1024 ** 2;

export interface DumpWriter {
  /** Resolves when there is room for more. `json` has no line break. */
  put(kind: Kind, json: string): Promise<void>;
  /** Ends the file and gives it its name. */
  end(): Promise<void>;
  /** Leaves nothing. Safe to call after `end`. */
  abandon(): Promise<void>;
}

/** @throws GridError CONFLICT when the file is there already; the reason of `signal` once it is aborted */
export async function writeDump(file: string, header: DumpHeader, signal?: AbortSignal): Promise<DumpWriter> {
  const draft = path.join(path.dirname(file), `.${path.basename(file)}.${randomUUID()}`);
  const gzip = createGzip({ level: 3 });
  const hash = createHash('sha256');
  let lines = 0;
  // Whoever reads it can speak for the grid.
  const written = pipeline(gzip, createWriteStream(draft, { flags: 'wx', mode: 0o600, flush: true }));
  // Told to whoever waits for the end; until then it must not end the process.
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
      await link(draft, file).catch((error: unknown) => {
        if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
        throw new GridError('CONFLICT', `${file} is there already`, { fix: 'choose another name: an export never overwrites a file' });
      });
      await rm(draft);
      await syncFolder(path.dirname(file));
    },
    async abandon() {
      gzip.destroy();
      await written.catch(() => {});
      await rm(draft, { force: true });
    },
  };
}

async function syncFolder(folder: string): Promise<void> {
  if (process.platform === 'win32') return;
  const handle = await open(folder);
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

export interface DumpLine {
  readonly kind: Kind;
  readonly json: string;
}

/** Parses the JSON of a line. @throws GridError BAD_EXPORT */
export function parseLine<T extends z.ZodType>(schema: T, json: string): z.output<T> {
  const parsed = schema.safeParse(jsonOf(json));
  if (parsed.success) return parsed.data;
  throw new GridError('BAD_EXPORT', 'the export has a malformed line', { fix: 'take another export' });
}

/** Reads a whole file and answers its header: whatever is read from it afterwards is as it was written. @throws GridError BAD_EXPORT */
export async function checkDump(file: string, signal?: AbortSignal): Promise<DumpHeader> {
  const hash = createHash('sha256');
  let header: DumpHeader | null = null;
  let lines = 0;
  let end: z.infer<typeof End> | null = null;
  for await (const text of linesOf(file, signal)) {
    if (header === null) header = headerOf(file, text);
    if (end !== null) throw damaged(file, 'it has data after its end');
    if (text.startsWith('E ')) {
      end = End.safeParse(jsonOf(text.slice(2))).data ?? null;
      if (end === null || end.lines !== lines || end.sha256 !== hash.copy().digest('hex')) throw damaged(file, 'it was altered');
    }
    hash.update(`${text}\n`);
    lines += 1;
  }
  if (header === null) throw foreign(file);
  if (end === null) throw damaged(file, 'its end is missing');
  return header;
}

/** What stands between the first line and the last one of a file that was checked. */
export async function* readDump(file: string, signal?: AbortSignal): AsyncGenerator<DumpLine> {
  for await (const text of linesOf(file, signal)) {
    const kind = text.charAt(0);
    if (kind !== 'H' && kind !== 'E') yield { kind: kind as Kind, json: text.slice(2) };
  }
}

async function* linesOf(file: string, signal?: AbortSignal): AsyncGenerator<string> {
  const gunzip = createGunzip();
  const read = pipeline(createReadStream(file), gunzip).catch((error: unknown) => {
    // Whoever stopped reading early knows why.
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
        if (length > MAX_LINE) throw damaged(file, 'a line of it is too long');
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
    if (code.startsWith('Z_')) throw foreign(file);
    if (code === 'ENOENT') throw new GridError('NOT_FOUND', `there is no file ${file}`);
    throw error;
  }
}

function headerOf(file: string, text: string): DumpHeader {
  const json = text.startsWith('H ') ? jsonOf(text.slice(2)) : null;
  const { data } = DumpHeader.safeParse(json);
  if (data !== undefined) return data;
  const version = z.object({ format: z.literal('corpgrid export'), version: z.number() }).safeParse(json).data?.version;
  if (version === undefined || version === 1) throw foreign(file);
  throw new GridError('BAD_EXPORT', `${file} is an export of version ${version}; this CorpGrid reads version 1`, {
    fix: 'import it with the CorpGrid that wrote it, or a newer one',
  });
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

function foreign(file: string): GridError {
  return new GridError('BAD_EXPORT', `${file} is not a grid export`, { fix: '`corpgrid db export FILE` writes one' });
}

function damaged(file: string, what: string): GridError {
  return new GridError('BAD_EXPORT', `${file} is damaged: ${what}`, {
    fix: 'copy it again from where it was written, or take another export',
  });
}
