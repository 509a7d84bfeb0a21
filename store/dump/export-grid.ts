import { randomUUID } from 'node:crypto';
import { rm } from 'node:fs/promises';
import path from 'node:path';

import type { MikroORM } from '@mikro-orm/postgresql';

import type { ObjectFaults } from '#contract/api/upkeep/object-faults.ts';
import { refuseNewer } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectReader, ObjectRef } from '#runtime/objects/objects.ts';
import { DamagedObject, healthOfAbsent, MAX_BUFFERED_BYTES, openVerified } from '#runtime/objects/verified-reads.ts';

import { describeFaults } from '../object-inventory.ts';
import { objectInventoryMethods } from '../postgres/object-inventory.ts';
import { type DumpConnection, withDumpConnection } from './dump-connection.ts';
import { removeUnfinished, writeDump, type DumpWriter, type NewHeader } from './dump-file.ts';
import { dumpObjectList, dumpTables, type OnTable } from './dump-tables.ts';
import { inParallel, type ListedObject, readObjectList } from './object-list.ts';

export interface ExportOptions {
  readonly orm: MikroORM;
  readonly objects: ObjectReader;
  readonly file: string;
  readonly key: { readonly publicKey: string; readonly pem: string };
  /** False lists only the hashes, for a new installation that will use the same object store. */
  readonly withObjects: boolean;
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

interface WriteOptions extends Omit<ExportOptions, 'withObjects'> {
  readonly header: NewHeader;
  /** A backup copies objects to another store. The file then lists the copies, and only objects that its rows refer to. */
  readonly backup?: {
    readonly isCopied: (object: ObjectRef) => boolean;
    readonly copy: (object: ObjectRef) => Promise<ObjectOutcome>;
    /** Called when the file is complete, with its object list, which is removed afterwards. */
    readonly onWritten: (list: string) => Promise<void>;
  };
}

const MAX_SNAPSHOT_TRIES = 3;
/** The number of bytes in one base64 line. */
const BYTES_PER_LINE = 3 * 256 * 1024;

/** Writes the whole grid into one file. A failed export leaves no file. */
export async function exportGrid(options: ExportOptions): Promise<ExportReport> {
  const header = await headerOf(options);
  await removeUnfinished(options.file);
  return withDumpConnection(options.orm, options.signal, (connection) => writeExport(connection, { ...options, header }));
}

/** @throws GridError CONFLICT unless the database has the schema of this version */
export async function headerOf({ orm, key, withObjects, at }: Omit<ExportOptions, 'file'>): Promise<NewHeader> {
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
  return { gridKey: key.publicKey, at, schema, objects: withObjects ? 'included' : 'listed' };
}

/** Leaves the connection in a transaction without a snapshot. */
export async function writeExport(connection: DumpConnection, options: WriteOptions): Promise<ExportReport> {
  for (let snapshots = 1; ; snapshots++) {
    const report = await exportSnapshot(connection, options, snapshots < MAX_SNAPSHOT_TRIES);
    if (report !== null) return report;
  }
}

/** Returns null, and leaves no file, if a sweep has meanwhile deleted an object that the snapshot needs. A sweep therefore never waits. */
async function exportSnapshot(connection: DumpConnection, options: WriteOptions, mayRepeat: boolean): Promise<ExportReport | null> {
  const { file, header, key, backup, onTable, signal } = options;
  const list = path.join(path.dirname(file), `.${path.basename(file)}.${randomUUID()}`);
  await connection.begin('repeatable read');
  const writer = await writeDump(file, header, signal);
  try {
    await writer.put('K', JSON.stringify(key.pem));
    const rows = await dumpTables(connection, writer, onTable);
    await dumpObjectList(connection, list, backup === undefined ? 'all' : 'referenced');
    // A snapshot would keep the server from reusing the space of deleted rows for as long as the objects take.
    await connection.begin('read committed');
    const { count, bytes, faults, lacking } = await dumpObjects(options, list, writer);
    const described = await describeFaults(objectInventoryMethods(connection.db), faults);
    for (const { sha256 } of [...described.damaged, ...described.missing]) lacking.delete(sha256);
    if (lacking.size > 0 && mayRepeat) return null;
    await writer.end();
    await backup?.onWritten(list);
    const swept = Array.from(lacking, (sha256) => ({ sha256, usedBy: ['work that was deleted meanwhile'] }));
    return { rows, objects: count, bytes, ...described, missing: [...described.missing, ...swept] };
  } finally {
    await writer.abandon();
    await rm(list, { force: true });
  }
}

/** Returns the totals, the objects that were left out, and the required ones among those. */
async function dumpObjects({ objects, header, backup, onObjects, signal }: WriteOptions, list: string, writer: DumpWriter) {
  const result = { count: 0, bytes: 0, faults: new Map<string, 'damaged' | 'missing'>(), lacking: new Set<string>() };
  let lines = '';

  function record({ sha256, isRequired }: ListedObject, outcome: ObjectOutcome): void {
    if (typeof outcome === 'number') {
      result.count += 1;
      result.bytes += outcome;
      if (header.objects === 'listed') lines += `O ${JSON.stringify({ sha256, size: outcome })}\n`;
    } else {
      result.faults.set(sha256, outcome);
      if (isRequired) result.lacking.add(sha256);
    }
  }

  async function outcomeOf(object: ObjectRef): Promise<ObjectOutcome> {
    if (backup !== undefined) return backup.copy(object);
    const ref = await objects.head(object.sha256);
    if (ref === null) return healthOfAbsent(objects, object.sha256);
    return header.objects === 'listed' ? ref.size : dumpBytes(objects, ref, writer, signal);
  }

  async function dump(object: ListedObject): Promise<void> {
    signal?.throwIfAborted();
    record(object, await outcomeOf(object));
    onObjects(result.count, result.bytes);
  }

  for await (const page of readObjectList(list)) {
    const small: ListedObject[] = [];
    for (const object of page) {
      if (backup?.isCopied(object) === true) record(object, object.size);
      else if (header.objects === 'listed' && object.size <= MAX_BUFFERED_BYTES) small.push(object);
      else await dump(object);
    }
    await inParallel(small, dump);
    await writer.putBytes(Buffer.from(lines));
    lines = '';
    onObjects(result.count, result.bytes);
  }
  return result;
}

async function dumpBytes(objects: ObjectReader, ref: ObjectRef, writer: DumpWriter, signal?: AbortSignal): Promise<ObjectOutcome> {
  const { sha256 } = ref;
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
