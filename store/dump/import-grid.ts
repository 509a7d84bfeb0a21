import { randomUUID } from 'node:crypto';
import { type FileHandle, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import type { MikroORM } from '@mikro-orm/postgresql';

import type { ObjectFault } from '#contract/api/upkeep/object-faults.ts';
import { liftTimeLimits } from '#runtime/database/lift-time-limits.ts';
import { UNFINISHED_IMPORT, unfinishedImport } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import { isSha256 } from '#runtime/objects/objects.ts';
import { openScratchFile } from '#runtime/os/scratch-file.ts';

import { ClusterNode } from '../entities/cluster.ts';
import { describeFaults } from '../object-inventory.ts';
import { objectInventoryMethods } from '../postgres/object-inventory.ts';
import { withDumpConnection } from './dump-connection.ts';
import { type DumpHeader, readBatches } from './dump-file.ts';
import { dumpObjectList, loadTables, type OnTable } from './dump-tables.ts';
import { loadObjects, type ObjectTarget } from './load-objects.ts';
import { inParallel, readObjectList } from './object-list.ts';

export interface ImportOptions {
  readonly orm: MikroORM;
  /** Called after the tables are loaded, because they hold the object store's secret. */
  readonly openObjects: () => Promise<ObjectTarget>;
  readonly file: string;
  /** For a backup: the folder of the disk store with the objects that the file lists. */
  readonly copiesFolder?: string | undefined;
  /** Where the import notes the objects that an undo deletes. Default: the system's temporary folder. */
  readonly scratchFolder?: string;
  /** The result of `checkDump`. */
  readonly header: DumpHeader;
  readonly onTable: OnTable;
  readonly onObjects: (count: number, bytes: number) => void;
  /** Aborts the import, with the same cleanup as a failure. */
  readonly signal?: AbortSignal;
}

export interface ImportReport {
  readonly rows: number;
  readonly objects: number;
  readonly bytes: number;
  /** Objects that were left out because they are damaged in the export or the backup. */
  readonly damaged: readonly ObjectFault[];
  /** Objects that the rows need, and that the grid had lost before the export. */
  readonly missing: readonly ObjectFault[];
  /** The grid's private key. */
  readonly pem: string;
}

/**
 * Imports an export into an empty database: creates the schema of the export's version, fills it, and then applies the remaining
 * migrations. A failed import is undone.
 */
export async function importGrid(options: ImportOptions): Promise<ImportReport> {
  const { orm, header, file, onTable, signal } = options;
  await refuseForeignSchema(orm, header);
  await using stored = await openScratchFile(options.scratchFolder ?? tmpdir());
  let objects: ObjectTarget | null = null;
  try {
    // A killed process cannot undo its import, so the database is marked until the import is complete.
    await orm.migrator.logMigration(UNFINISHED_IMPORT);
    const last = header.schema.at(-1) ?? '';
    await orm.migrator.up({ to: last });
    const rows = await loadTables(orm.em.fork().getKysely<unknown>(), readBatches(file, signal, 'TRS'), onTable);
    await orm.em.getConnection().transactional(async (transaction) => {
      await liftTimeLimits(transaction);
      await orm.migrator.up({ transaction });
    });
    // The coordinators of the exported grid may still run, and their leases may still be valid. They are no members of this grid.
    await orm.em.fork().nativeUpdate(ClusterNode, {}, { status: 'gone' });
    objects = await options.openObjects();
    const taken = await loadObjects(objects, options, (hashes) => stored.appendFile(hashes.map((sha256) => `${sha256}\n`).join('')));
    const missing = await findMissing(options, objects, taken.damaged);
    await orm.migrator.unlogMigration(UNFINISHED_IMPORT);
    return { rows, ...taken, missing };
  } catch (error) {
    // If the undo fails, the mark stays and keeps the database from being used. The import's own error is the one to report.
    await undo(orm, stored, objects).catch(() => {});
    throw error;
  }
}

async function findMissing(
  { orm, scratchFolder, signal }: ImportOptions,
  objects: ObjectTarget,
  damaged: readonly ObjectFault[],
): Promise<readonly ObjectFault[]> {
  const list = path.join(scratchFolder ?? tmpdir(), `.corpgrid-import-${randomUUID()}`);
  const absent = new Map<string, 'missing'>();
  try {
    return await withDumpConnection(orm, signal, async (connection) => {
      await connection.begin('read committed');
      await dumpObjectList(connection, list, 'referenced');
      for await (const page of readObjectList(list))
        await inParallel(page, async ({ sha256, isRequired }) => {
          if (isRequired && (await objects.head(sha256)) === null) absent.set(sha256, 'missing');
        });
      for (const { sha256 } of damaged) absent.delete(sha256);
      return (await describeFaults(objectInventoryMethods(connection.db), absent)).missing;
    });
  } finally {
    await rm(list, { force: true });
  }
}

async function undo({ migrator }: MikroORM, stored: FileHandle, objects: ObjectTarget | null): Promise<void> {
  // A full disk may have cut the last line short.
  for await (const line of stored.readLines({ start: 0 })) if (isSha256(line)) await objects?.delete(line);
  await migrator.down({ to: 0 });
  await migrator.unlogMigration(UNFINISHED_IMPORT);
}

async function refuseForeignSchema(orm: MikroORM, { schema }: DumpHeader): Promise<void> {
  const executed = await orm.migrator.getExecuted();
  if (executed.some(({ name }) => name === UNFINISHED_IMPORT)) throw unfinishedImport();
  if (executed.length > 0) {
    throw new GridError('CONFLICT', 'the database already contains a grid', {
      fix: 'import into an empty data folder (--data), or give DATABASE_URL an empty database',
    });
  }
  const known = (await orm.migrator.getPending()).map(({ name }) => name);
  if (schema.every((name, n) => name === known[n])) return;
  throw new GridError('BAD_EXPORT', 'the export was written by a newer CorpGrid, or by another branch of it', {
    fix: 'update CorpGrid here, and import again',
  });
}
