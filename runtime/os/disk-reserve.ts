import { randomBytes } from 'node:crypto';
import { appendFile, stat, truncate } from 'node:fs/promises';
import path from 'node:path';

import { diskOf } from './disk-space.ts';
import { nullIfMissing } from './missing-file.ts';

const MIB = 1024 ** 2;
const MAX_RESERVE_BYTES = 64 * MIB;
/** More than a segment of PostgreSQL's log, and so little that the disk still counts as full and takes no new work. */
const WORKING_BYTES = 20 * MIB;

/**
 * The file `reserve` holds disk space for the embedded database. This gives up as much of it as the database lacks. It never rejects.
 *
 * Another program may take whatever becomes free, so each need leaves a part for the next. A `routine` call also refills the file.
 */
export async function adjustReserve(dataFolder: string, need: 'routine' | 'deletion' | 'start'): Promise<void> {
  const file = path.join(dataFolder, 'reserve');
  try {
    const { free, total } = await diskOf(dataFolder);
    const size = (await stat(file).catch(nullIfMissing))?.size ?? 0;
    const fullSize = Math.min(MAX_RESERVE_BYTES, total / 8);
    const affordable = Math.min(fullSize, size + free - WORKING_BYTES);
    const floors = { routine: Math.max(WORKING_BYTES, fullSize / 2), deletion: WORKING_BYTES, start: 0 };
    const kept = Math.floor(Math.max(affordable, floors[need]));
    if (kept < size) await truncate(file, kept);
    if (need !== 'routine' || affordable - size < MIB) return;
    // A file system that compresses would not allocate zeros.
    const block = randomBytes(MIB);
    for (let end = size + MIB; end <= affordable; end += MIB) await appendFile(file, block, { mode: 0o600 });
  } catch {
    // The writes of the database report the state of the disk.
  }
}
