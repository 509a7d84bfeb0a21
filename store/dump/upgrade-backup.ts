import { mkdir, rm } from 'node:fs/promises';
import { hostname } from 'node:os';
import path from 'node:path';

import { sql } from 'kysely';

import { GridError, messageOf } from '#runtime/errors.ts';
import { generateKeyPair, privateKeyOf } from '#runtime/identity/keys.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

import { readGridSeed } from '../postgres/cluster-secret.ts';
import type { Database } from '../postgres/transaction.ts';
import { openBackupFolder, UPGRADE_BACKUPS } from './backup-folder.ts';
import type { DumpConnection } from './dump-connection.ts';
import { removeUnfinished, writeDump } from './dump-file.ts';
import { dumpTables, gridTables } from './dump-tables.ts';

/** A fetch returns at most 16 MiB, however long the rows are. */
const PIECE_BYTES = 16 * 1024;
const PIECES_PER_FETCH = 1024;

interface Folders {
  readonly dataFolder: string;
  readonly backupFolder?: string | undefined;
}

/**
 * Exports the database in its present schema, so that the release that wrote it can import the file too. The file names no objects, because
 * no migration changes them. It replaces the file of an earlier try.
 *
 * @param tx the transaction of the first migration; nothing else can write until it ends
 * @param schema the applied migrations
 * @returns where the backup is and how to restore it, for the operator; null if no grid has started on this database
 * @throws GridError BAD_CONFIGURATION
 */
export async function backUpBeforeUpgrade(tx: Database, schema: string[], { dataFolder, backupFolder }: Folders): Promise<string | null> {
  const seed = await readGridSeed(tx);
  if (seed === undefined) return null;
  const key = generateKeyPair(() => seed);
  const folder = path.join(backupFolder ?? dataFolder, UPGRADE_BACKUPS);
  const file = path.join(folder, `${key.publicKey.slice(0, 8)}-${schema.at(-1)}.export`);
  await sql`lock ${sql.join((await gridTables(tx)).map((name) => sql.table(name)))} in share mode`.execute(tx);
  try {
    if (backupFolder !== undefined) await openBackupFolder(backupFolder, key.publicKey);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await removeUnfinished(file);
    await rm(file, { force: true });
    const writer = await writeDump(file, { gridKey: key.publicKey, at: Date.now(), schema, objects: 'listed' });
    try {
      await writer.put('K', JSON.stringify(privateKeyOf(key).export({ format: 'pem', type: 'pkcs8' })));
      await dumpTables({ db: tx, copyOut: cursorOf(tx) }, writer, () => {});
      await writer.end();
    } finally {
      await writer.abandon();
    }
  } catch (cause) {
    throw new GridError('BAD_CONFIGURATION', `the database was not migrated, because its backup in ${folder} failed: ${messageOf(cause)}`, {
      path: '--backup',
      fix: 'make that folder writable and free space there, or start with `corpgrid up --backup DIR` on another disk. The previous version still runs on this database',
      cause,
    });
  }
  return (
    `The database was backed up to ${file} on ${hostname()} before its migration. To restore it with the previous version, copy the ` +
    `folder "objects" (unless the grid uses S3) into a new data folder NEW, and run \`corpgrid db import ${shellWord(file)} --data NEW\`, ` +
    'with an empty database in DATABASE_URL if that is set. Then copy keys/secrets.key, if it exists.'
  );
}

/** `copyOut` for a pipelined connection, which cannot run COPY. A pooler may have no second connection during a migration. */
function cursorOf(tx: Database): DumpConnection['copyOut'] {
  const size = sql.lit(PIECE_BYTES);
  return async (query, take) => {
    await sql`
      declare dumped no scroll cursor for select substring(bytes from generate_series(1, octet_length(bytes), ${size}) for ${size}) as piece
      from (select convert_to(line || chr(10), 'UTF8') as bytes from (${query}) q (line) offset 0) lines
    `.execute(tx);
    for (let count = PIECES_PER_FETCH; count === PIECES_PER_FETCH;) {
      const { rows } = await sql<{ piece: Buffer }>`fetch ${sql.lit(PIECES_PER_FETCH)} from dumped`.execute(tx);
      await take(Buffer.concat(rows.map(({ piece }) => piece)));
      count = rows.length;
    }
    await sql`close dumped`.execute(tx);
  };
}
