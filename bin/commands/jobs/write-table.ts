import { createHash } from 'node:crypto';
import { closeSync, createReadStream, lstatSync, openSync, readSync, realpathSync, rmSync, statSync } from 'node:fs';
import path from 'node:path';

import { safeForTerminal, writeTo } from '#bin/terminal/log-printer.ts';
import { movedLines } from '#bin/terminal/job-summary.ts';
import { TABLE_HEADERS } from '#contract/api/result-table.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { throughRestarts } from '#sdk/client/follow.ts';
import { bytesOf, type GridClient } from '#sdk/client/grid-client.ts';
import { counted } from '#sdk/client/pack/amounts.ts';
import type { Readers } from '#sdk/client/readers.ts';
import type { MovedAside } from '#sdk/client/results/earlier-results.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';
import { saveFile } from '#sdk/client/save-file.ts';

/** `--table FILE`. */

export const TO_STDOUT = '-';

/** The first line of a table, with any delimiter. */
const HEADER = /^.*shard(.)(.*\1)?(run\.)*state\1(run\.)*exit_code\1(run\.)*seconds\1(.*\1)?(run\.)*error\r\n/;

export interface WrittenTable extends MovedAside {
  readonly file: string;
  readonly rows: number;
  /** Shards whose result is not in the table, or only in part. */
  readonly unread: number;
}

function startOf(file: string): string {
  const descriptor = openSync(file, 'r');
  const buffer = Buffer.alloc(64 * 1024);
  try {
    return buffer.toString('utf8', 0, readSync(descriptor, buffer));
  } finally {
    closeSync(descriptor);
  }
}

/** A table replaces only an earlier table: a typo must not displace the input file of `--csv`. @throws GridError BAD_REQUEST */
export function checkTableFile(file: string): void {
  if (file === TO_STDOUT) return;
  if (file === '' || /(\.(xlsx?|ods|json|jsonl|tsv|parquet)|\/)$/i.test(file))
    throw badFlag('--table', 'the table is a CSV file', 'give a name such as table.csv');
  const found = statSync(file, { throwIfNoEntry: false });
  if (found?.isDirectory() === true)
    throw badFlag('--table', `${file} is a folder`, `name a file, such as ${path.join(file, 'table.csv')}`);
  if (found?.isFile() === true && found.size > 0 && !HEADER.test(startOf(file)))
    throw badFlag('--table', `${file} exists, and is not a table as CorpGrid writes it`, 'move it away, or name another file');
}

const recordOf = (file: string): string => sha256Hex(Buffer.from(`table in ${realpathSync(file)}`));

/**
 * As in a results folder, a file moves aside unless it has the hash `next`, or is known to be unedited and to have nothing but `contents`.
 * The client's cache has the hash and the contents of what was last written there, so a lost record costs only a spare copy.
 */
async function makeRoom(file: string, next?: string, contents?: ReadonlySet<string>): Promise<MovedAside> {
  const found = statSync(file, { throwIfNoEntry: false });
  if (found?.isFile() !== true || found.size === 0) return {};
  const { AsideFolders, versionAt } = await import('#sdk/client/results/earlier-results.ts');
  const { dir, base } = path.parse(realpathSync(file));
  const [written, ...earlier] = readScan(recordOf(file))?.split('\n') ?? [];
  const isSpare = earlier.every((digest) => contents?.has(digest));
  const version = await versionAt(path.join(dir, base));
  // Another run or an editor may have written meanwhile.
  if (statSync(file, { throwIfNoEntry: false })?.ctimeMs !== found.ctimeMs) return makeRoom(file, next, contents);
  if (version === next || (isSpare && version === written)) return {};
  return { edited: { files: 1, folder: path.join(dir, await new AsideFolders(dir, []).move(base, 'replaced', 'table')) } };
}

/** Deletes what `saveTable` has written. Any other file moves aside. */
export async function removeTable(file: string): Promise<MovedAside> {
  const moved = lstatSync(file, { throwIfNoEntry: false })?.isFile() === true ? await makeRoom(file) : {};
  rmSync(file, { force: true });
  return moved;
}

interface SaveOptions {
  readonly option?: string;
  readonly readers?: Readers;
  /** Digests of the parts that the grid cannot supply again. Only a table with all of them replaces this one without a copy. */
  readonly contents?: ReadonlySet<string>;
}

/** Writes a table of any command with `saveFile`. */
export async function saveTable(
  file: string,
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
  { option = '--table', readers, contents }: SaveOptions = {},
): Promise<MovedAside & { file: string }> {
  if (file === TO_STDOUT) return writeToStdout(chunks, signal).then(() => ({ file }));
  const hash = createHash('sha256');
  let moved: MovedAside = {};
  async function* content(): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      hash.update(chunk);
      yield chunk;
    }
    // The new table is complete now, and about to take the place.
    moved = await makeRoom(file, hash.copy().digest('hex'), contents);
  }
  await saveFile(file, content(), option, readers);
  if (statSync(file).isFile()) writeScan(recordOf(file), [hash.digest('hex'), ...(contents ?? [])].join('\n'));
  return { file: path.resolve(file), ...moved };
}

async function writeToStdout(chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
  const decoder = new TextDecoder();
  for await (const chunk of chunks)
    await writeTo(process.stdout, process.stdout.isTTY ? safeForTerminal(decoder.decode(chunk, { stream: true })) : chunk, signal);
}

/** Downloads the table of a job. */
export function writeTable(client: GridClient, job: string, file: string, signal: AbortSignal): Promise<WrittenTable> {
  async function write(): Promise<WrittenTable> {
    checkTableFile(file);
    const response = await client.openTable(job, 'csv', signal);
    const count = (header: string): number => Number(response.headers.get(header));
    return {
      ...(await saveTable(file, bytesOf(response, signal), signal)),
      rows: count(TABLE_HEADERS.rows),
      unread: count(TABLE_HEADERS.unread),
    };
  }
  // `hasAnswered` permits retries. A table on stdout gets none, because its first rows may have been printed.
  return throughRestarts(write, { probe: () => client.whoami(), hasAnswered: () => file !== TO_STDOUT, signal, onUnreachable: undefined });
}

/** Writes the table for the shard of a local run, whose output is in the file `output`. */
export async function writeLocalTable(
  { shards }: JobSpec,
  report: ShardReport,
  output: string,
  file: string,
  signal: AbortSignal,
): Promise<WrittenTable> {
  const { TableBuilder } = await import('#gateway/tables/table-builder.ts');
  const table = new TableBuilder({
    hasEnded: true,
    open: async (_ref, range) => createReadStream(output, { start: range?.first, end: range?.last }),
  });
  async function* bytes(): AsyncGenerator<Uint8Array> {
    for await (const text of table.csv(shards)) yield Buffer.from(text);
  }
  try {
    await table.add([report]);
    return { ...(await saveTable(file, bytes(), signal)), rows: table.rows, unread: table.unread };
  } finally {
    table.close();
  }
}

export function tableLines({ file, rows, unread, ...moved }: WrittenTable): string[] {
  return [
    ...(file === TO_STDOUT ? [] : [`a table of ${counted(rows, 'row')} in ${file}`]),
    ...movedLines(moved),
    ...(unread === 0
      ? []
      : [`  warning: the table lacks all or part of the result of ${counted(unread, 'shard')}; its column "error" says why`]),
  ];
}
