import type { MikroORM } from '@mikro-orm/postgresql';
import { z } from 'zod';

import type { ObjectFault } from '#contract/api/upkeep/object-faults.ts';
import { UNFINISHED_IMPORT } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectReader, Objects } from '#runtime/objects/objects.ts';

import { ClusterNode } from '../entities/cluster.ts';
import { ObjectLine, parseLine, readDump, type DumpHeader, type DumpLine } from './dump-file.ts';
import { loadTables, type OnTable } from './dump-tables.ts';

export interface ImportOptions {
  readonly orm: MikroORM;
  /** Called after the tables are loaded, because they hold the object store's secret. */
  readonly openObjects: () => Promise<Pick<Objects, 'put' | 'head' | 'delete'>>;
  readonly file: string;
  /** For a backup: the store with the objects that the file lists. */
  readonly copies?: ObjectReader | undefined;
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
  const stored: string[] = [];
  let objects: Awaited<ReturnType<ImportOptions['openObjects']>> | null = null;
  try {
    // A killed process cannot undo its import, so the database is marked until the import is complete.
    await orm.migrator.logMigration(UNFINISHED_IMPORT);
    const last = header.schema.at(-1) ?? '';
    await orm.migrator.up({ to: last });
    const rows = await loadTables(orm.em.fork().getKysely<unknown>(), readDump(file, signal), onTable);
    await orm.migrator.up();
    // The coordinators of the exported grid may still run, and their leases may still be valid. They are no members of this grid.
    await orm.em.fork().nativeUpdate(ClusterNode, {}, { status: 'gone' });
    objects = await options.openObjects();
    const taken = await loadObjects(objects, options, stored);
    await orm.migrator.unlogMigration(UNFINISHED_IMPORT);
    return { rows, ...taken };
  } catch (error) {
    // If the undo fails, the mark stays and keeps the database from being used. The import's own error is the one to report.
    await undo(orm, stored, objects).catch(() => {});
    throw error;
  }
}

async function undo({ migrator }: MikroORM, stored: readonly string[], objects: Pick<Objects, 'delete'> | null): Promise<void> {
  for (const sha256 of stored) await objects?.delete(sha256);
  await migrator.down({ to: 0 });
  await migrator.unlogMigration(UNFINISHED_IMPORT);
}

async function refuseForeignSchema(orm: MikroORM, { schema }: DumpHeader): Promise<void> {
  const executed = await orm.migrator.getExecuted();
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

async function loadObjects(
  objects: Pick<Objects, 'put' | 'head'>,
  { file, copies, header, onObjects, signal }: ImportOptions,
  stored: string[],
): Promise<Omit<ImportReport, 'rows'>> {
  let pem = '';
  let count = 0;
  let bytes = 0;
  const damaged: ObjectFault[] = [];
  const lines = readDump(file, signal);
  let line = await lines.next();
  while (line.done !== true) {
    const { kind, json } = line.value;
    line = await lines.next();
    if (kind === 'K') pem = parseLine(z.string(), json);
    if (kind !== 'O') continue;
    const ref = parseLine(ObjectLine, json);
    const isThere = (await objects.head(ref.sha256)) !== null;
    if (header.objects === 'listed' && !isThere && copies === undefined) {
      throw new GridError(
        'OBJECT_MISSING',
        `object ${ref.sha256} is only listed in the export, and not in the store of this installation`,
        {
          fix: 'use the same S3 store, or export again without --list-objects',
        },
      );
    }
    if (header.objects === 'included' || !isThere) {
      if (!isThere) stored.push(ref.sha256);
      try {
        await objects.put(copies === undefined ? bytesOf() : copyOf(copies, ref.sha256), ref);
      } catch (error) {
        if (!(error instanceof GridError) || !['HASH_MISMATCH', 'TOO_LARGE'].includes(error.code)) throw error;
        damaged.push({ sha256: ref.sha256, usedBy: [] });
        continue;
      }
    }
    count += 1;
    bytes += ref.size;
    onObjects(count, bytes);
  }
  return { pem, objects: count, bytes, damaged };

  /** The data lines of the current object. */
  async function* bytesOf(): AsyncGenerator<Uint8Array> {
    for (; line.done !== true && line.value.kind === 'B'; line = (await lines.next()) as IteratorResult<DumpLine, undefined>)
      yield Buffer.from(line.value.json.slice(1, -1), 'base64');
  }
}

/** A missing copy is empty, and so fails its hash check. */
async function* copyOf(copies: ObjectReader, sha256: string): AsyncGenerator<Uint8Array> {
  yield* (await copies.open(sha256))?.stream ?? [];
}
