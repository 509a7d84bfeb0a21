import type { StatsFs } from 'node:fs';
import { statfs } from 'node:fs/promises';
import path from 'node:path';

import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';

const MIB = 1024 ** 2;

/** Two WAL segments: with less, PostgreSQL may fail at any commit. */
const MIN_DATABASE_BYTES = 32 * MIB;

const MIN_INODES = 128;
const MAX_INODE_RESERVE = 20_000;

export const FREE_SPACE_FIX =
  'free space on the coordinator’s disk: delete finished jobs with `corpgrid delete JOB`, and then run `corpgrid objects sweep` as an admin. ' +
  '`corpgrid usage --discard-uploads` frees unfinished submissions after ten idle minutes';

/** Sizes in bytes. */
export interface Disk {
  readonly free: number;
  readonly total: number;
  /** Each file takes one. Absent if the file system has no such limit. */
  readonly inodes?: { readonly free: number; readonly total: number };
}

/** The unit of a file system's block counts. `bsize` is 256 times that on virtiofs. */
export function blockBytes({ frsize, bsize }: StatsFs): number {
  return frsize || bsize;
}

/** The disk that holds a folder. */
export async function measureDisk(folder: string): Promise<Disk> {
  const stats = await statfs(folder);
  const { bavail, blocks, files, ffree } = stats;
  const unit = blockBytes(stats);
  return { free: bavail * unit, total: blocks * unit, ...(files > 0 && { inodes: { free: ffree, total: files } }) };
}

/** As `measureDisk`, but a disk without free inodes has no free bytes. */
export async function diskOf(folder: string): Promise<Disk> {
  const disk = await measureDisk(folder);
  return disk.inodes?.free === 0 ? { ...disk, free: 0 } : disk;
}

/** Bytes that the object store leaves free on a disk of this size. */
export function objectReserve(total: number): number {
  return Math.max(MIN_DATABASE_BYTES, Math.min(1024 * MIB, total / 50));
}

/** With fewer free bytes on a disk of this size, the embedded database takes no new work. */
function databaseReserve(total: number): number {
  return Math.max(MIN_DATABASE_BYTES, objectReserve(total) / 2);
}

/** Inodes that the object store leaves free on a disk with this many. */
export function inodeReserve(total: number): number {
  return Math.max(MIN_INODES, Math.min(MAX_INODE_RESERVE, total / 50));
}

/** Whether fewer inodes are free than this multiple of their reserve. */
export function lacksInodes({ inodes }: Disk, reserves = 1): boolean {
  return inodes !== undefined && inodes.free < reserves * inodeReserve(inodes.total);
}

/** Whether a full disk lacks inodes rather than space. XFS and ZFS report few inodes whenever little space is left. */
export function lacksOnlyInodes(disk: Disk): boolean {
  return lacksInodes(disk) && disk.free >= MIN_DATABASE_BYTES;
}

/** Whether the embedded database takes no new work. */
export function isFullForDatabase(disk: Disk): boolean {
  return disk.free < databaseReserve(disk.total) || lacksInodes(disk, 0.5);
}

/** Whether less than 10% of the inodes are free, or 100,000 of a large disk. */
export function hasFewInodes(disk: Disk): boolean {
  return lacksInodes(disk, 5);
}

/** Whether the disk will soon be full: it has few inodes, or less than 10% is free, or 5 GiB of a large disk. */
export function isShort(disk: Disk): boolean {
  return disk.free < 5 * objectReserve(disk.total) || hasFewInodes(disk);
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

/** Says what is left of a full disk. @param disk null: unknown */
function leftText(disk: Disk | null): string {
  if (disk === null) return 'no space is left';
  return lacksOnlyInodes(disk)
    ? `only ${disk.inodes?.free} inodes (one for each file) are free`
    : `only ${Math.floor(disk.free / MIB)} MiB are free`;
}

/** @param disk null: unknown */
export function diskFullError(folder: string, disk: Disk | null, detail: { cause?: unknown; fix?: string } = {}): GridError {
  return new GridError('UNREACHABLE', `disk full: ${leftText(disk)} in ${folder}`, { fix: 'free space on that disk', ...detail });
}

/** The error to report for a failed start in `folder`: "disk full" when that explains it, otherwise `failure` itself. */
export async function startFailure(failure: unknown, folder: string): Promise<unknown> {
  // The backups may be on another disk.
  if (Refusal.is(failure) && failure.path === '--backup') return failure;
  const disk = await measureDisk(folder)
    .catch(() => measureDisk(path.dirname(folder)))
    .catch(() => null);
  // PostgreSQL's programs report a full disk as text, and remove what they had written.
  if (isOutOfSpace(failure) || (failure instanceof Error && /no space left on device/i.test(failure.message))) {
    return diskFullError(folder, disk !== null && lacksOnlyInodes(disk) ? disk : null, { cause: failure });
  }
  if (Refusal.is(failure) && (failure.code !== 'DATABASE' || failure.path === 'DATABASE_URL')) return failure;
  const isFull = disk !== null && (disk.free < MIN_DATABASE_BYTES || lacksInodes(disk, 0.5));
  return isFull ? diskFullError(folder, disk, { cause: failure }) : failure;
}
