import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { appendFile, mkdir, readdir, rm, stat, truncate, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { measureDisk } from './disk-space.ts';
import { nullIfMissing } from './missing-file.ts';

const MIB = 1024 ** 2;
const MAX_RESERVE_BYTES = 64 * MIB;
/** The space to free for PostgreSQL: more than one WAL segment, but so little that the grid still refuses new work. */
const WORKING_BYTES = 20 * MIB;
const RESERVE_INODES = 192;
/** As `WORKING_BYTES`. PostgreSQL creates files for checkpoints, for sorting, and when it first vacuums a table. */
const WORKING_INODES = 32;

type Need = 'routine' | 'deletion' | 'start';

/**
 * The file `reserve` occupies disk space for the embedded database, and the empty files in `reserve-inodes` occupy inodes. This shrinks them
 * until `WORKING_BYTES` and `WORKING_INODES` are free. It never rejects.
 *
 * Another program may take what is freed, so a `routine` call keeps a part for the `deletion` of jobs, which keeps a part for the next
 * `start` of the database. A `routine` call also refills them.
 */
export async function adjustReserve(dataFolder: string, need: Need): Promise<void> {
  // Failures are ignored: if the disk is faulty, the database's own writes fail and report that.
  await Promise.allSettled([adjustBytes(dataFolder, need), adjustInodes(dataFolder, need)]);
}

async function adjustBytes(dataFolder: string, need: Need): Promise<void> {
  const file = path.join(dataFolder, 'reserve');
  const { free, total } = await measureDisk(dataFolder);
  const size = (await stat(file).catch(nullIfMissing))?.size ?? 0;
  const fullSize = Math.min(MAX_RESERVE_BYTES, total / 8);
  const affordable = Math.min(fullSize, size + free - WORKING_BYTES);
  const floors = { routine: Math.max(WORKING_BYTES, fullSize / 2), deletion: WORKING_BYTES, start: 0 };
  const kept = Math.floor(Math.max(affordable, floors[need]));
  if (kept < size) await truncate(file, kept);
  if (need !== 'routine' || affordable - size < MIB) return;
  // Random bytes, because a compressing file system would allocate no space for zeros.
  const block = randomBytes(MIB);
  for (let end = size + MIB; end <= affordable; end += MIB) await appendFile(file, block, { mode: 0o600 });
}

async function adjustInodes(dataFolder: string, need: Need): Promise<void> {
  const folder = path.join(dataFolder, 'reserve-inodes');
  const { inodes } = await measureDisk(dataFolder);
  if (inodes === undefined) return;
  const names = (await readdir(folder).catch(nullIfMissing)) ?? [];
  const affordable = Math.min(RESERVE_INODES, names.length + inodes.free - WORKING_INODES);
  const floors = { routine: RESERVE_INODES - 2 * WORKING_INODES, deletion: WORKING_INODES, start: 0 };
  for (const name of names.slice(Math.max(affordable, floors[need]))) await rm(path.join(folder, name), { force: true });
  if (need !== 'routine' || affordable <= names.length) return;
  if (!existsSync(folder)) await mkdir(folder, { mode: 0o700 });
  for (let count = names.length; count < affordable; count += 1) await writeFile(path.join(folder, randomUUID()), '', { mode: 0o600 });
}
