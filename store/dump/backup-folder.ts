import { chmod, mkdir, readdir } from 'node:fs/promises';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';

import { type DumpHeader, readHeader } from './dump-file.ts';

/**
 * A folder of backups. Their numbers give their order, because a clock may be wrong.
 *
 *   backup-000012.export   an export that only lists its objects; it gets this name when all of them are copied
 *   backup-objects/        a disk store with the objects of all backups
 *   backup-objects/lists/  the object list of each backup, which a restore does not need
 *   before-upgrade/        the database before each upgrade; without a folder of backups it is in the data folder
 */

export const BACKUP_OBJECTS = 'backup-objects';
export const UPGRADE_BACKUPS = 'before-upgrade';

export function backupFile(folder: string, number: number): string {
  return path.join(folder, `backup-${String(number).padStart(6, '0')}.export`);
}

/** Newest first. */
export async function listBackups(folder: string): Promise<{ readonly number: number; readonly file: string }[]> {
  const names = (await readdir(folder).catch(nullIfMissing)) ?? [];
  const numbers = names.flatMap((name) => /^backup-(\d{6})\.export$/.exec(name)?.[1] ?? []).map(Number);
  return numbers.sort((a, b) => b - a).map((number) => ({ number, file: backupFile(folder, number) }));
}

export function nullIfDamaged(error: unknown): null {
  if (error instanceof GridError && error.code === 'BAD_EXPORT') return null;
  throw error;
}

/**
 * Creates the folder or makes it private, and returns the header of its newest readable backup.
 *
 * @throws GridError BAD_CONFIGURATION if it has another owner or purpose, or another grid's backups, which would expire
 */
export async function openBackupFolder(folder: string, gridKey: string): Promise<DumpHeader | null> {
  const refuse = (what: string): GridError =>
    new GridError('BAD_CONFIGURATION', `${folder} contains ${what}`, { fix: 'give the backups a new or empty folder' });
  // A missing parent may be a disk that is not mounted.
  await mkdir(folder, { mode: 0o700 }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EEXIST') throw error;
  });
  const backups = await listBackups(folder);
  const names = (await readdir(folder)).filter((name) => name !== 'lost+found' && name !== UPGRADE_BACKUPS && !name.startsWith('.'));
  if (names.length > 0 && backups.length === 0 && !names.includes(BACKUP_OBJECTS)) throw refuse('other files');
  let newest: DumpHeader | null = null;
  for (const { file } of backups) newest ??= await readHeader(file).catch(nullIfDamaged);
  if (newest !== null && newest.gridKey !== gridKey) throw refuse('the backups of another grid');
  await chmod(folder, 0o700).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'EPERM') throw cause;
    throw new GridError('BAD_CONFIGURATION', `this user cannot make ${folder} private, and a backup contains the grid’s key`, {
      fix: `give the backups a folder that this user owns, such as the new subfolder ${path.join(folder, 'corpgrid')}`,
      cause,
    });
  });
  return newest;
}
