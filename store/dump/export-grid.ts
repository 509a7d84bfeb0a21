import type { MikroORM } from '@mikro-orm/postgresql';

import type { ObjectFaults } from '#contract/api/upkeep/object-faults.ts';
import { refuseNewer } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectReader, ObjectRef } from '#runtime/objects/objects.ts';
import { DamagedObject, healthOfAbsent, MAX_BUFFERED_BYTES, openVerified } from '#runtime/objects/verified-reads.ts';

import { describeFaults, pagesOfObjects } from '../object-inventory.ts';
import { objectInventoryMethods } from '../postgres/object-inventory.ts';
import { writeDump, type DumpHeader, type DumpWriter } from './dump-file.ts';
import { dumpTables, type OnTable } from './dump-tables.ts';

export interface ExportOptions {
  readonly orm: MikroORM;
  readonly objects: ObjectReader;
  readonly file: string;
  readonly key: { readonly publicKey: string; readonly pem: string };
  /** False lists only the hashes, for a new installation that will use the same object store. */
  readonly withObjects: boolean;
  /** For a backup: copies an object to another store. The file then lists the copies, and only objects that its rows refer to. */
  readonly copy?: (object: ObjectRef) => Promise<ObjectOutcome>;
  readonly at: number;
  readonly onTable: OnTable;
  readonly onObjects: (count: number, bytes: number) => void;
  /** Aborts the export, with the same cleanup as a failure. */
  readonly signal?: AbortSignal;
}

/** Damaged and missing objects are not in the file. */
export interface ExportReport extends ObjectFaults {
  readonly rows: number;
  readonly objects: number;
  readonly bytes: number;
}

/** An object's size, or why it was left out. */
export type ObjectOutcome = number | 'damaged' | 'missing';

const MAX_SNAPSHOT_TRIES = 3;
/** The number of bytes in one base64 line. */
const BYTES_PER_LINE = 3 * 256 * 1024;

/** Writes the whole grid into one file. A failed export leaves no file. */
export async function exportGrid(options: ExportOptions): Promise<ExportReport> {
  const { orm, key, withObjects, at } = options;
  await refuseNewer(orm);
  const schema = (await orm.migrator.getExecuted()).map(({ name }) => name);
  if (schema.length === 0 || (await orm.migrator.getPending()).length > 0) {
    throw new GridError(
      'CONFLICT',
      schema.length === 0 ? 'the database contains no grid' : 'the database was written by an older CorpGrid',
      {
        fix: 'start the grid once with this CorpGrid, and export again',
      },
    );
  }
  const header: DumpHeader = {
    format: 'corpgrid export',
    version: 1,
    gridKey: key.publicKey,
    at,
    schema,
    objects: withObjects ? 'included' : 'listed',
  };
  for (let snapshots = 1; ; snapshots++) {
    const report = await exportSnapshot(options, header, snapshots < MAX_SNAPSHOT_TRIES);
    if (report !== null) return report;
  }
}

/** Returns null, and leaves no file, if a sweep has meanwhile deleted an object that the snapshot needs. A sweep therefore never waits. */
async function exportSnapshot(options: ExportOptions, header: DumpHeader, mayRepeat: boolean): Promise<ExportReport | null> {
  const { orm, file, key, copy, onTable, onObjects, signal } = options;
  const db = orm.em.fork().getKysely<unknown>();
  const writer = await writeDump(file, header, signal);
  try {
    await writer.put('K', JSON.stringify(key.pem));
    const { rows, needed } = await dumpTables(db, writer, onTable);
    const lacking = new Set(needed.flatMap(({ sha256, isTransient }) => (isTransient ? [] : sha256)));
    let count = 0;
    let bytes = 0;
    const inventory = objectInventoryMethods(db);
    const faults = new Map<string, 'damaged' | 'missing'>();
    for await (const page of copy === undefined ? pagesOfObjects(inventory) : [needed]) {
      for (const { sha256, size } of page) {
        const outcome = await dumpObject(options, { sha256, size }, writer);
        if (typeof outcome === 'number') {
          lacking.delete(sha256);
          count += 1;
          bytes += outcome;
          onObjects(count, bytes);
        } else faults.set(sha256, outcome);
      }
    }
    const described = await describeFaults(inventory, faults);
    for (const { sha256 } of [...described.damaged, ...described.missing]) lacking.delete(sha256);
    if (lacking.size > 0 && mayRepeat) return null;
    await writer.end();
    const swept = Array.from(lacking, (sha256) => ({ sha256, usedBy: ['work that was deleted meanwhile'] }));
    return { rows, objects: count, bytes, ...described, missing: [...described.missing, ...swept] };
  } finally {
    await writer.abandon();
  }
}

async function dumpObject(
  { objects, withObjects, copy, signal }: ExportOptions,
  { sha256, size }: ObjectRef,
  writer: DumpWriter,
): Promise<ObjectOutcome> {
  if (copy !== undefined) {
    const outcome = await copy({ sha256, size });
    if (typeof outcome === 'number') await writer.put('O', JSON.stringify({ sha256, size: outcome }));
    return outcome;
  }
  const ref = await objects.head(sha256);
  if (ref === null) return healthOfAbsent(objects, sha256);
  if (!withObjects) {
    await writer.put('O', JSON.stringify(ref));
    return ref.size;
  }
  let opened: Awaited<ReturnType<typeof openVerified>>;
  try {
    // Written lines cannot be taken back, so an object that is too large to buffer is read twice.
    if (ref.size > MAX_BUFFERED_BYTES) await (await openVerified(objects, sha256))?.stream.forEach(() => signal?.throwIfAborted());
    opened = await openVerified(objects, sha256);
  } catch (error) {
    if (error instanceof DamagedObject) return 'damaged';
    throw error;
  }
  if (opened === null) return healthOfAbsent(objects, sha256);
  const { stream } = opened;
  await writer.put('O', JSON.stringify({ sha256, size: opened.size })).catch((error: unknown) => {
    // The garbage collector would report the open file.
    stream.destroy();
    throw error;
  });
  let rest = Buffer.alloc(0);
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    rest = Buffer.concat([rest, chunk]);
    for (; rest.length >= BYTES_PER_LINE; rest = rest.subarray(BYTES_PER_LINE))
      await writer.put('B', `"${rest.toString('base64', 0, BYTES_PER_LINE)}"`);
  }
  if (rest.length > 0) await writer.put('B', `"${rest.toString('base64')}"`);
  return opened.size;
}
