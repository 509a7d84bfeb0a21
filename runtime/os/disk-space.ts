import type { StatsFs } from 'node:fs';
import { statfs } from 'node:fs/promises';
import path from 'node:path';

import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';

const MIB = 1024 ** 2;

/** Two WAL segments: with less, PostgreSQL may fail at any commit. */
const MIN_DATABASE_BYTES = 32 * MIB;

export const FREE_SPACE_FIX =
  'free space on the coordinator’s disk: delete finished jobs with `corpgrid delete JOB`, and then run `corpgrid objects sweep` as an admin. ' +
  '`corpgrid usage --discard-uploads` frees unfinished submissions after ten idle minutes';

/** Sizes in bytes. */
export interface Disk {
  readonly free: number;
  readonly total: number;
}

/** The unit of a file system's block counts. `bsize` is 256 times that on virtiofs, but early releases of Node 24 report nothing else. */
export function blockBytes({ frsize, bsize }: StatsFs): number {
  return frsize || bsize;
}

/** The disk that holds a folder. One without free inodes has no free bytes. */
export async function diskOf(folder: string): Promise<Disk> {
  const stats = await statfs(folder);
  const { bavail, blocks, files, ffree } = stats;
  return { free: files > 0 && ffree === 0 ? 0 : bavail * blockBytes(stats), total: blocks * blockBytes(stats) };
}

/** Bytes that the object store leaves free on a disk of this size. */
export function objectReserve(total: number): number {
  return Math.max(MIN_DATABASE_BYTES, Math.min(1024 * MIB, total / 50));
}

/** With fewer free bytes on a disk of this size, the embedded database takes no new work. */
export function databaseReserve(total: number): number {
  return Math.max(MIN_DATABASE_BYTES, objectReserve(total) / 2);
}

/** Whether the disk will soon be full: less than 10% is free, or 5 GiB of a large disk. */
export function isShort({ free, total }: Disk): boolean {
  return free < 5 * objectReserve(total);
}

/** Whether an error, or one of its causes, is the system's report of a full disk or quota. */
export function isOutOfSpace(error: unknown): boolean {
  const seen = new Set<Error>();
  for (let next = error; next instanceof Error && !seen.has(next); next = next.cause) {
    if ('code' in next && (next.code === 'ENOSPC' || next.code === 'EDQUOT')) return true;
    seen.add(next);
  }
  return false;
}

/** @param free bytes that are left; undefined: unknown */
export function diskFullError(folder: string, free: number | undefined, detail: { cause?: unknown; fix?: string } = {}): GridError {
  const left = free === undefined ? 'no space is left' : `only ${Math.floor(free / MIB)} MiB are free`;
  return new GridError('UNREACHABLE', `disk full: ${left} in ${folder}`, { fix: 'free space on that disk', ...detail });
}

/** The error to report for a failed start in `folder`: "disk full" when that explains it, otherwise `failure` itself. */
export async function startFailure(failure: unknown, folder: string): Promise<unknown> {
  // PostgreSQL's programs report a full disk as text, and remove what they had written.
  if (isOutOfSpace(failure) || (failure instanceof Error && /no space left on device/i.test(failure.message))) {
    return diskFullError(folder, undefined, { cause: failure });
  }
  if (Refusal.is(failure) && (failure.code !== 'DATABASE' || failure.path === 'DATABASE_URL')) return failure;
  const disk = await diskOf(folder)
    .catch(() => diskOf(path.dirname(folder)))
    .catch(() => null);
  return disk !== null && disk.free < MIN_DATABASE_BYTES ? diskFullError(folder, disk.free, { cause: failure }) : failure;
}
