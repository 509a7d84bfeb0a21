import { randomBytes } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import path from 'node:path';
import { addAbortSignal, type Readable } from 'node:stream';

import { sql } from 'kysely';

import { OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { openDiskObjects } from '#runtime/objects/disk-objects.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';
import { DamagedObject, healthOfAbsent } from '#runtime/objects/verified-reads.ts';
import { isOutOfSpace } from '#runtime/os/disk-space.ts';

import { ADVISORY_LOCKS } from '../postgres/advisory-locks.ts';
import { BACKUP_OBJECTS, backupFile, listBackups, openBackupFolder } from './backup-folder.ts';
import { type DumpConnection, withDumpConnection } from './dump-connection.ts';
import type { NewHeader } from './dump-file.ts';
import { expire, keepObjectList } from './expire-backups.ts';
import { type ExportOptions, type ExportReport, headerOf, type ObjectOutcome, writeExport } from './export-grid.ts';
import { SMALL_BYTES } from './object-list.ts';

/** A copy whose file looks unchanged is read again once in this many backups. */
const BACKUPS_PER_RECHECK = 32;

class NoRoom extends GridError {}
class LockTaken extends Error {}

export interface BackupOptions extends Omit<ExportOptions, 'file' | 'withObjects'> {
  readonly folder: string;
  /** The time of the newest backup when this one became due. It is not made if there is another by now. */
  readonly lastAt?: number | null;
}

export interface BackupReport extends ExportReport {
  readonly file: string;
  readonly copiedBytes: number;
}

/** Adds a backup to the folder, verifies it, and only then removes the oldest. Returns null while another backup of the grid runs. */
export async function backUpGrid(options: BackupOptions): Promise<BackupReport | null> {
  const { orm, folder, key, signal } = options;
  const header = await headerOf({ ...options, withObjects: false });
  async function backUp(connection: DumpConnection): Promise<BackupReport | null> {
    await connection.begin('read committed');
    const newestAt = (await openBackupFolder(folder, key.publicKey))?.at ?? null;
    if (options.lastAt !== undefined && options.lastAt !== newestAt) return null;
    const copies = await openCopies(folder);
    async function removeExpired(): Promise<void> {
      // This fails if the lock was lost with its connection.
      await connection.begin('read committed');
      await expire(folder, AbortSignal.any([connection.lost, ...(signal ? [signal] : [])]));
    }
    const report = await addBackup(connection, options, header, copies).catch(async (error: unknown) => {
      if (!isOutOfSpace(error) && !(error instanceof NoRoom)) throw error;
      // The copies of failed tries, or of backups that the admin has deleted, may fill the disk.
      await removeExpired();
      return addBackup(connection, options, header, copies);
    });
    await removeExpired();
    return report;
  }
  return withDumpConnection(orm, signal, (connection) => backUp(withLock(connection))).catch((error: unknown) => {
    if (error instanceof LockTaken) return null;
    throw error;
  });
}

/**
 * Takes the lock of backups in each transaction. It needs no clock, ends with a process that is killed, and works through a pooler. Of two
 * backups that meet between transactions, the one that gets the lock continues.
 */
function withLock(connection: DumpConnection): DumpConnection {
  return {
    ...connection,
    async begin(isolation) {
      const lock = sql`select where pg_try_advisory_xact_lock(${sql.lit(ADVISORY_LOCKS.backup)}, 0)`;
      if (await connection.begin(isolation, lock)) return true;
      throw new LockTaken();
    },
  };
}

/** Opens the object store of the backups, and removes what an interrupted backup has left. */
async function openCopies(folder: string): Promise<Objects> {
  const noUrls = { secret: randomBytes(32), baseUrl: () => '', clock: realHost().clock, onDefect: () => {} };
  const copies = await openDiskObjects({ ...noUrls, folder: path.join(folder, BACKUP_OBJECTS), maxSize: OBJECT_LIMIT });
  await copies.endUploads(Infinity);
  for (const name of await readdir(folder)) if (/^\.backup-\d+\.export\./.test(name)) await rm(path.join(folder, name));
  return copies;
}

async function addBackup(connection: DumpConnection, options: BackupOptions, header: NewHeader, copies: Objects): Promise<BackupReport> {
  const { folder, objects, signal } = options;
  const [previous] = await listBackups(folder);
  const number = (previous?.number ?? 0) + 1;
  const previousAt = previous === undefined ? 0 : (await stat(previous.file)).mtimeMs;
  // A time in the future means that the clock was set back, so all copies are verified again.
  const verifiedAt = previousAt > Date.now() ? 0 : previousAt;
  const copiesFolder = path.join(folder, BACKUP_OBJECTS);
  let copiedBytes = 0;
  let copyingBytes = 0;

  /** It runs for every object, and the synchronous call takes a fraction of the CPU time. */
  const copyOf = (sha256: string) => statSync(objectFile(copiesFolder, sha256), { throwIfNoEntry: false });

  /** False if `copy` has to decide. */
  function isCopied({ sha256, size }: ObjectRef): boolean {
    const existingCopy = copyOf(sha256);
    if (existingCopy?.size !== size) return false;
    const isRecheckDue = (Number.parseInt(sha256.slice(0, 2), 16) + number) % BACKUPS_PER_RECHECK === 0;
    if (existingCopy.ctimeMs < verifiedAt && !isRecheckDue) return true;
    return size <= SMALL_BYTES && sha256Hex(readFileSync(objectFile(copiesFolder, sha256))) === sha256;
  }

  async function copy({ sha256 }: ObjectRef): Promise<ObjectOutcome> {
    const existingCopy = copyOf(sha256);
    if (existingCopy !== undefined && (await copies.verify(sha256))) return existingCopy.size;
    if (existingCopy !== undefined) await copies.delete(sha256);
    let stream: Readable | undefined;
    let size = 0;
    try {
      const opened = await objects.open(sha256);
      if (opened === null) return await healthOfAbsent(objects, sha256);
      size = opened.size;
      copyingBytes += size;
      // `put` reports an error of the stream when it reads.
      stream = opened.stream.on('error', () => {});
      if ((await copies.hasRoom?.(copyingBytes)) === false)
        throw new NoRoom('UNREACHABLE', `disk full: no space is left in ${folder}`, {
          fix: 'free space there, or delete its oldest .export files',
        });
      await copies.put(signal === undefined ? stream : addAbortSignal(signal, stream), { sha256, size });
      if (!(await copies.verify(sha256)))
        throw new GridError('INTERNAL', `the disk of ${folder} did not keep the bytes of object ${sha256}`, { fix: 'use another disk' });
      copiedBytes += size;
      return size;
    } catch (error) {
      signal?.throwIfAborted();
      if (error instanceof DamagedObject || (error instanceof GridError && error.code === 'HASH_MISMATCH')) return 'damaged';
      throw error;
    } finally {
      copyingBytes -= size;
      stream?.destroy();
    }
  }

  const file = backupFile(folder, number);
  const onWritten = (list: string): Promise<void> => keepObjectList(folder, file, list);
  const report = await writeExport(connection, { ...options, file, header, backup: { isCopied, copy, onWritten } });
  return { file, ...report, copiedBytes };
}
