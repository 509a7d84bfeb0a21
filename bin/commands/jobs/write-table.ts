import { createHash } from 'node:crypto';
import { closeSync, createReadStream, openSync, readSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { safeForTerminal, writeTo } from '#bin/terminal/log-printer.ts';
import { TABLE_HEADERS } from '#contract/api/result-table.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { throughRestarts } from '#sdk/client/follow.ts';
import { bytesOf, type GridClient } from '#sdk/client/grid-client.ts';
import { counted } from '#sdk/client/pack/amounts.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';
import { saveFile } from '#sdk/client/save-file.ts';

/** `--table FILE`. */

export const TO_STDOUT = '-';

/** The first line of a table, with any delimiter. */
const HEADER = /^.*shard(.)(.*\1)?(run\.)*state\1(run\.)*exit_code\1(run\.)*seconds\1(.*\1)?(run\.)*error\r\n/;

export interface WrittenTable {
  readonly file: string;
  readonly rows: number;
  /** Shards whose result is not in the table, or only in part. */
  readonly unread: number;
}

function* blocksOf(file: string): Generator<Buffer> {
  const descriptor = openSync(file, 'r');
  const buffer = Buffer.alloc(64 * 1024);
  try {
    for (let length = readSync(descriptor, buffer); length > 0; length = readSync(descriptor, buffer)) yield buffer.subarray(0, length);
  } finally {
    closeSync(descriptor);
  }
}

function hashOf(file: string): string {
  return blocksOf(file)
    .reduce((hash, block) => hash.update(block), createHash('sha256'))
    .digest('hex');
}

/** The client's cache has the hash of the table that was last written to a file. */
const recordOf = (file: string): string => sha256Hex(Buffer.from(`table in ${realpathSync(file)}`));

/** A table replaces only an earlier table that nobody has edited: a typo must not overwrite the input file of `--csv`. @throws GridError BAD_REQUEST */
export function checkTableFile(file: string): void {
  if (file === TO_STDOUT) return;
  if (file === '' || /(\.(xlsx?|ods|json|jsonl|tsv|parquet)|\/)$/i.test(file))
    throw badFlag('--table', 'the table is a CSV file', 'give a name such as table.csv');
  const found = statSync(file, { throwIfNoEntry: false });
  if (found?.isDirectory() === true)
    throw badFlag('--table', `${file} is a folder`, `name a file, such as ${path.join(file, 'table.csv')}`);
  if (found?.isFile() !== true || found.size === 0) return;
  const fix = 'move it away, or name another file';
  const [start] = blocksOf(file);
  if (!HEADER.test(String(start))) throw badFlag('--table', `${file} exists, and is not a table as CorpGrid writes it`, fix);
  const written = readScan(recordOf(file));
  if (written !== null && written !== hashOf(file)) throw badFlag('--table', `${file} has changed since CorpGrid wrote it`, fix);
}

async function save(file: string, chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<string> {
  if (file !== TO_STDOUT) {
    checkTableFile(file);
    await saveFile(file, chunks, '--table');
    if (statSync(file).isFile()) writeScan(recordOf(file), hashOf(file));
    return path.resolve(file);
  }
  await writeToStdout(chunks, signal);
  return file;
}

export async function writeToStdout(chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
  const decoder = new TextDecoder();
  for await (const chunk of chunks)
    await writeTo(process.stdout, process.stdout.isTTY ? safeForTerminal(decoder.decode(chunk, { stream: true })) : chunk, signal);
}

/** Downloads the table of a job. */
export function writeTable(client: GridClient, job: string, file: string, signal: AbortSignal): Promise<WrittenTable> {
  async function write(): Promise<WrittenTable> {
    const response = await client.openTable(job, 'csv', signal);
    const count = (header: string): number => Number(response.headers.get(header));
    return {
      file: await save(file, bytesOf(response, signal), signal),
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
    return { file: await save(file, bytes(), signal), rows: table.rows, unread: table.unread };
  } finally {
    table.close();
  }
}

export function tableLines({ file, rows, unread }: WrittenTable): string[] {
  return [
    ...(file === TO_STDOUT ? [] : [`a table of ${counted(rows, 'row')} in ${file}`]),
    ...(unread === 0
      ? []
      : [`  warning: the table lacks all or part of the result of ${counted(unread, 'shard')}; its column "error" says why`]),
  ];
}
