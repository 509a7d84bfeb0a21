import { randomBytes } from 'node:crypto';
import { readdir, rm, stat } from 'node:fs/promises';
import path from 'node:path';
import { addAbortSignal, type Readable } from 'node:stream';

import { sql } from 'kysely';

import { OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { openDiskObjects } from '#runtime/objects/disk-objects.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';
import { DamagedObject, healthOfAbsent } from '#runtime/objects/verified-reads.ts';
import { isOutOfSpace } from '#runtime/os/disk-space.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';

import { ADVISORY_LOCKS } from '../postgres/advisory-locks.ts';
import { inTransaction } from '../postgres/transaction.ts';
import { BACKUP_OBJECTS, backupFile, listBackups, nullIfDamaged, openBackupFolder } from './backup-folder.ts';
import { checkDump, ObjectLine, parseLine, readDump } from './dump-file.ts';
import { exportGrid, type ExportOptions, type ExportReport, type ObjectOutcome } from './export-grid.ts';

export const KEPT_BACKUPS = 7;
/** A copy whose file looks unchanged is read again once in this many backups. */
const BACKUPS_PER_RECHECK = 32;

class NoRoom extends GridError {}

export interface BackupOptions extends Omit<ExportOptions, 'file' | 'withObjects' | 'copy'> {
  readonly folder: string;
}

export interface BackupReport extends ExportReport {
  readonly file: string;
  readonly copiedBytes: number;
}

/** Adds a backup to the folder, verifies it, and only then removes the oldest. Returns null while another backup of the grid runs. */
export function backUpGrid(options: BackupOptions): Promise<BackupReport | null> {
  const { orm, folder, key, signal } = options;
  // This lock needs no clock, and ends with a process that is killed.
  return inTransaction(orm.em.fork().getKysely<unknown>(), async (lock) => {
    const { rows } = await sql`
      select set_config('idle_in_transaction_session_timeout', '0', true) where pg_try_advisory_xact_lock(${ADVISORY_LOCKS.backup}, 0)
    `.execute(lock);
    if (rows.length === 0) return null;
    await openBackupFolder(folder, key.publicKey);
    const copies = await openCopies(folder);
    async function removeExpired(): Promise<void> {
      // This query fails if the lock was lost with its connection.
      await sql`select`.execute(lock);
      await expire(folder, copies, signal);
    }
    const report = await addBackup(options, copies).catch(async (error: unknown) => {
      if (!isOutOfSpace(error) && !(error instanceof NoRoom)) throw error;
      // The copies of failed tries, or of backups that the admin has deleted, may fill the disk.
      await removeExpired();
      return addBackup(options, copies);
    });
    await removeExpired();
    return report;
  });
}

/** Opens the object store of the backups, and removes what an interrupted backup has left. */
async function openCopies(folder: string): Promise<Objects> {
  const noUrls = { secret: randomBytes(32), baseUrl: () => '', clock: realHost().clock, onDefect: () => {} };
  const copies = await openDiskObjects({ ...noUrls, folder: path.join(folder, BACKUP_OBJECTS), maxSize: OBJECT_LIMIT });
  await copies.endUploads(Infinity);
  for (const name of await readdir(folder)) if (/^\.backup-\d+\.export\./.test(name)) await rm(path.join(folder, name));
  return copies;
}

async function addBackup(options: BackupOptions, copies: Objects): Promise<BackupReport> {
  const { folder, objects, signal } = options;
  const [previous] = await listBackups(folder);
  const number = (previous?.number ?? 0) + 1;
  const previousAt = previous === undefined ? 0 : (await stat(previous.file)).mtimeMs;
  // A time in the future means that the clock was set back, so all copies are verified again.
  const verifiedAt = previousAt > Date.now() ? 0 : previousAt;
  let copiedBytes = 0;

  async function copy({ sha256, size: recordedSize }: ObjectRef): Promise<ObjectOutcome> {
    const existingCopy = await stat(objectFile(path.join(folder, BACKUP_OBJECTS), sha256)).catch(nullIfMissing);
    const isRecheckDue = (Number.parseInt(sha256.slice(0, 2), 16) + number) % BACKUPS_PER_RECHECK === 0;
    const isUnchanged = existingCopy?.size === recordedSize && existingCopy.ctimeMs < verifiedAt;
    if (existingCopy !== null && ((isUnchanged && !isRecheckDue) || (await copies.verify(sha256)))) return existingCopy.size;
    if (existingCopy !== null) await copies.delete(sha256);
    let stream: Readable | undefined;
    try {
      const opened = await objects.open(sha256);
      if (opened === null) return await healthOfAbsent(objects, sha256);
      const { size } = opened;
      // `put` reports an error of the stream when it reads.
      stream = opened.stream.on('error', () => {});
      if ((await copies.hasRoom?.(size)) === false)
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
      stream?.destroy();
    }
  }

  const file = backupFile(folder, number);
  const report = await exportGrid({ ...options, file, withObjects: false, copy });
  await checkDump(file, signal).catch(async (error: unknown) => {
    await rm(file);
    throw error;
  });
  return { file, ...report, copiedBytes };
}

async function expire(folder: string, copies: Objects, signal: AbortSignal | undefined): Promise<void> {
  const backups = await listBackups(folder);
  for (const { file } of backups.slice(KEPT_BACKUPS)) await rm(file);
  const unlisted = new Set<string>();
  for await (const { sha256 } of copies.list()) unlisted.add(sha256);
  async function keepObjectsOf(file: string): Promise<void> {
    for await (const { kind, json } of readDump(file, signal)) if (kind === 'O') unlisted.delete(parseLine(ObjectLine, json).sha256);
  }
  for (const { file } of backups.slice(0, KEPT_BACKUPS)) if (unlisted.size > 0) await keepObjectsOf(file).catch(nullIfDamaged);
  for (const sha256 of unlisted) await copies.delete(sha256);
}
