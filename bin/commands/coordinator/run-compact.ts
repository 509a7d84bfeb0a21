import path from 'node:path';

import { EXIT, note, print, printJson } from '#bin/terminal/print.ts';
import { withHeartbeat } from '#bin/terminal/progress.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { openOrm } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import { createLog } from '#runtime/observe/log.ts';
import { adjustReserve } from '#runtime/os/disk-reserve.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { dataDirectory, measureBloatedTables, rewriteTable, type TableSpace } from '#store/postgres/reclaim-space.ts';
import type { Database } from '#store/postgres/transaction.ts';

import type { DbOptions } from './db-options.ts';
import { findDatabase } from './find-database.ts';

/** The files of a table's copy and its indexes, and of the write-ahead log. */
const NEEDED_INODES = 24;

interface Compacted {
  readonly table: string;
  readonly outcome: 'compacted' | 'no-room' | 'in-use';
  readonly bytesBefore: number;
  readonly bytesAfter: number;
  /** The estimated free space that the rewrite needs. */
  readonly neededBytes: number;
}

/** Returns the embedded database's free space to the file system. The command fails if it has skipped a table. */
export async function runCompact(options: DbOptions, signal: AbortSignal): Promise<void> {
  if (process.env['DATABASE_URL'] !== undefined) {
    throw new GridError('BAD_CONFIGURATION', 'only the embedded database can be compacted, because the disk of another server is unknown', {
      path: 'DATABASE_URL',
      fix: 'run VACUUM FULL or pg_repack on that server',
    });
  }
  const dataFolder = path.resolve(options.data);
  const log = createLog('compact', 'warn');
  const database = await findDatabase(dataFolder, log);
  try {
    const orm = await openOrm({ url: database.url, entities: [], migrations: [], log });
    try {
      report(await compact(orm.em.fork().getKysely<unknown>(), dataFolder, signal), options);
    } finally {
      await orm.close(true);
    }
  } finally {
    await database.close();
  }
}

function report(tables: readonly Compacted[], options: DbOptions): void {
  const freedBytes = tables.reduce((sum, { bytesBefore, bytesAfter }) => sum + bytesBefore - bytesAfter, 0);
  if (tables.some(({ outcome }) => outcome !== 'compacted')) process.exitCode = EXIT.failed;
  if (options.json === true) return printJson({ freedBytes, tables });
  for (const table of tables) print(`${table.table}: ${outcomeText(table)}`);
  print(tables.length === 0 ? 'no table has enough free space to be worth a rewrite' : `freed ${sizeText(Math.max(0, freedBytes))}`);
}

function compact(db: Database, dataFolder: string, signal: AbortSignal): Promise<Compacted[]> {
  note('each table is locked while it is rewritten: requests, results and new shards that need it wait, and may time out');
  return withHeartbeat('measuring the tables', async (progress) => {
    const directory = await dataDirectory(db);
    const tables = await measureBloatedTables(db, signal);
    const done: Compacted[] = [];
    // The smallest come first, because what they free may be the room for the others.
    for (const table of tables.toSorted((a, b) => a.neededBytes - b.neededBytes)) {
      signal.throwIfAborted();
      progress.update(`rewriting ${table.name} (${done.length + 1} of ${tables.length})`);
      await adjustReserve(dataFolder, 'deletion');
      const result = (await hasRoom(directory, table)) ? await rewriteTable(db, table.name, signal) : 'no-room';
      const outcome = typeof result === 'number' ? 'compacted' : result;
      const bytesAfter = typeof result === 'number' ? result : table.bytes;
      done.push({ table: table.name, outcome, bytesBefore: table.bytes, bytesAfter, neededBytes: table.neededBytes });
    }
    return done;
  });
}

async function hasRoom(directory: string, { neededBytes }: TableSpace): Promise<boolean> {
  const { free, inodes } = await diskOf(directory);
  return free >= neededBytes && (inodes?.free ?? Infinity) >= NEEDED_INODES;
}

function outcomeText({ outcome, bytesBefore, bytesAfter, neededBytes }: Compacted): string {
  if (outcome === 'compacted') return `${sizeText(bytesBefore)} before, ${sizeText(bytesAfter)} now`;
  if (outcome === 'in-use') return 'skipped, because a backup or another long transaction uses it; try again later';
  return `skipped, because its copy needs ${sizeText(neededBytes)} and ${NEEDED_INODES} inodes; free that much, and try again`;
}
