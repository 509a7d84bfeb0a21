import { createHash } from 'node:crypto';
import { createReadStream, lstatSync, realpathSync, rmSync, statSync } from 'node:fs';
import path from 'node:path';

import { safeForTerminal, writeTo } from '#bin/terminal/log-printer.ts';
import { movedLines } from '#bin/terminal/job-summary.ts';
import { EXIT } from '#bin/terminal/print.ts';
import { TABLE_HEADERS } from '#contract/api/result-table.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { ifPossible } from '#runtime/errors.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { throughRestarts } from '#sdk/client/follow.ts';
import { bytesOf, type GridClient } from '#sdk/client/grid-client.ts';
import { counted } from '#sdk/client/pack/amounts.ts';
import type { Readers } from '#sdk/client/readers.ts';
import type { MovedAside } from '#sdk/client/results/earlier-results.ts';
import { saveFile } from '#sdk/client/save-file.ts';

import { checkTableFile, TO_STDOUT } from './table-file.ts';

/** `--table FILE`. */

export interface WrittenTable extends MovedAside {
  readonly file: string;
  readonly rows: number;
  /** Shards whose result is not in the table, or only in part. */
  readonly unread: number;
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
  // An editor may have written meanwhile.
  if (statSync(file, { throwIfNoEntry: false })?.ctimeMs !== found.ctimeMs) return makeRoom(file, next, contents);
  if (version === next || (isSpare && version === written)) return {};
  return { edited: { files: 1, folder: path.join(dir, await new AsideFolders(dir, []).move(base, 'replaced', 'table')) } };
}

/** Runs `work` while no other command replaces a table or results in the file's folder. */
async function exclusively<T>(file: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  if (ifPossible(() => statSync(file))?.isFile() === false) return work();
  const { Staging } = await import('#sdk/client/results/staging.ts');
  const staging = new Staging(path.dirname(ifPossible(() => realpathSync(file)) ?? path.resolve(file)));
  try {
    // `saveFile` explains a folder that cannot be written.
    return await ((await staging.folder().catch(() => null)) === null ? work() : staging.exclusively(work, signal));
  } finally {
    await staging.remove();
  }
}

/** Deletes what `saveTable` has written. Any other file moves aside. */
export async function removeTable(file: string): Promise<MovedAside> {
  if (lstatSync(file, { throwIfNoEntry: false }) === undefined) return {};
  return exclusively(file, async () => {
    const moved = lstatSync(file, { throwIfNoEntry: false })?.isFile() === true ? await makeRoom(file) : {};
    rmSync(file, { force: true });
    return moved;
  });
}

interface SaveOptions {
  readonly option?: string;
  readonly readers?: Readers;
  /** Digests of the parts that the grid cannot supply again. Only a table with all of them replaces this one without a copy. */
  readonly contents?: ReadonlySet<string>;
  /** Writes the files that belong to the table, before another command can replace it. */
  readonly onSaved?: (moved: MovedAside) => Promise<void>;
}

/** Writes a table of any command with `saveFile`. */
export async function saveTable(
  file: string,
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
  { option = '--table', readers, contents, onSaved }: SaveOptions = {},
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
  async function save(): Promise<void> {
    await saveFile(file, content(), option, readers);
    if (statSync(file).isFile()) writeScan(recordOf(file), [hash.digest('hex'), ...(contents ?? [])].join('\n'));
    await onSaved?.(moved);
  }
  await exclusively(file, save, signal);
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
  const table = await TableBuilder.of(() => [[report]], {
    hasEnded: true,
    open: async (_ref, range) => createReadStream(output, { start: range?.first, end: range?.last }),
  });
  async function* bytes(): AsyncGenerator<Uint8Array> {
    for await (const text of table.csv(shards)) yield Buffer.from(text);
  }
  try {
    return { ...(await saveTable(file, bytes(), signal)), rows: table.rows, unread: table.unread };
  } finally {
    table.close();
  }
}

/** The report of a table. One that lacks a part of a result also fails the command. */
export function tableLines({ file, rows, unread, ...moved }: WrittenTable): string[] {
  if (unread > 0) process.exitCode = EXIT.failed;
  return [
    ...(file === TO_STDOUT ? [] : [`a table of ${counted(rows, 'row')} in ${file}`]),
    ...movedLines(moved),
    ...(unread === 0
      ? []
      : [
          `  error: the table lacks all or part of the result of ${counted(unread, 'shard')}; its column "error" says why`,
          '  fix: print only records, as UTF-8, and other messages to stderr; or use --out for the whole results',
        ]),
  ];
}
