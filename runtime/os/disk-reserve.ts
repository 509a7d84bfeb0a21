import { randomBytes } from 'node:crypto';
import { appendFile, stat, truncate } from 'node:fs/promises';
import path from 'node:path';

import { diskOf } from './disk-space.ts';
import { nullIfMissing } from './missing-file.ts';

const MIB = 1024 ** 2;
const MAX_RESERVE_BYTES = 64 * MIB;
/** The space to free for PostgreSQL: more than one WAL segment, but so little that the grid still refuses new work. */
const WORKING_BYTES = 20 * MIB;

/**
 * The file `reserve` occupies disk space for the embedded database. This shrinks it until `WORKING_BYTES` are free. It never rejects.
 *
 * Another program may take the freed space, so a `routine` call keeps a part for the `deletion` of jobs, which keeps a part for the next
 * `start` of the database. A `routine` call also refills the file.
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
    // Random bytes, because a compressing file system would allocate no space for zeros.
    const block = randomBytes(MIB);
    for (let end = size + MIB; end <= affordable; end += MIB) await appendFile(file, block, { mode: 0o600 });
  } catch {
    // Ignored: if the disk is faulty, the database's own writes fail and report that.
  }
}
