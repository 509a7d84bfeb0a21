import type { MikroORM } from '@mikro-orm/postgresql';

import { refuseNewer } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import type { Objects } from '#runtime/objects/objects.ts';

import { writeDump, type DumpHeader, type DumpWriter } from './dump-file.ts';
import { dumpTables, wantedObjects, type OnTable } from './dump-tables.ts';

export interface ExportOptions {
  readonly orm: MikroORM;
  readonly objects: Pick<Objects, 'open' | 'head'>;
  readonly file: string;
  readonly key: { readonly publicKey: string; readonly pem: string };
  /** Their bytes, or only their names: where the new installation will use the same store. */
  readonly withObjects: boolean;
  readonly at: number;
  readonly onTable: OnTable;
  readonly onObjects: (count: number, bytes: number) => void;
  /** Ends the export as a failure would. */
  readonly signal?: AbortSignal;
}

export interface ExportReport {
  readonly rows: number;
  readonly objects: number;
  readonly bytes: number;
}

/** Base64 lines of this many bytes. */
const PIECE = 3 * 256 * 1024;

/** Writes all that makes the grid into one file; nothing is left of it when that fails. */
export async function exportGrid(options: ExportOptions): Promise<ExportReport> {
  const { orm, objects, file, key, withObjects, at, onTable, onObjects, signal } = options;
  const db = orm.em.fork().getKysely<unknown>();
  await refuseNewer(orm);
  const schema = (await orm.migrator.getExecuted()).map(({ name }) => name);
  if (schema.length === 0 || (await orm.migrator.getPending()).length > 0) {
    throw new GridError('CONFLICT', schema.length === 0 ? 'the database holds no grid' : 'the database is of an older CorpGrid', {
      fix: 'start the grid once with this CorpGrid, and export again',
    });
  }
  const header: DumpHeader = {
    format: 'corpgrid export',
    version: 1,
    gridKey: key.publicKey,
    at,
    schema,
    objects: withObjects ? 'included' : 'listed',
  };
  const writer = await writeDump(file, header, signal);
  try {
    await writer.put('K', JSON.stringify(key.pem));
    const rows = await dumpTables(db, writer, onTable);
    let count = 0;
    let bytes = 0;
    for await (const { sha256 } of wantedObjects(db)) {
      const size = await dumpObject(objects, sha256, withObjects, writer);
      if (size === null) continue;
      count += 1;
      bytes += size;
      onObjects(count, bytes);
    }
    await writer.end();
    return { rows, objects: count, bytes };
  } finally {
    await writer.abandon();
  }
}

/** Its size; null when it is on record and not there: promised by somebody who never sent it, or swept since. */
async function dumpObject(objects: ExportOptions['objects'], sha256: string, whole: boolean, writer: DumpWriter): Promise<number | null> {
  const ref = await objects.head(sha256);
  if (ref === null) return null;
  if (!whole) {
    await writer.put('O', JSON.stringify(ref));
    return ref.size;
  }
  const opened = await objects.open(sha256);
  if (opened === null) return null;
  await writer.put('O', JSON.stringify({ sha256, size: opened.size }));
  let rest = Buffer.alloc(0);
  for await (const chunk of opened.stream as AsyncIterable<Buffer>) {
    rest = Buffer.concat([rest, chunk]);
    for (; rest.length >= PIECE; rest = rest.subarray(PIECE)) await writer.put('B', `"${rest.toString('base64', 0, PIECE)}"`);
  }
  if (rest.length > 0) await writer.put('B', `"${rest.toString('base64')}"`);
  return opened.size;
}
