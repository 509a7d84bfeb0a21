import { statfsSync, statSync } from 'node:fs';

import { MIB } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { blockBytes } from '#runtime/os/disk-space.ts';

import type { Cause } from './failure-reasons.ts';
import type { BorrowedSandbox, SandboxNeeds } from './sandbox-pool.ts';
import { walkFolder } from './walk-folder.ts';
import { BLOCK_BYTES, MAX_COPIED } from './working-directory.ts';

/**
 * Measures what a program has written to disk. No quota is available to an ordinary user, so the meter walks the program's folders. A walk
 * is expensive and therefore rare, unless the free space of the disk, which is cheap to read, has fallen enough to suggest an excess.
 */

const MIN_WALK_INTERVAL_MS = 1000;
/** The time between two walks, as a multiple of the last one's duration. */
const WALK_INTERVAL_FACTOR = { routine: 100, suspicious: 4 };
/** A program that has created more files than this counts as writing. */
const FEW_FILES = 256;
/** A program that writes to a disk with less free space is ended, so that the machine stays usable. If it started with little, it may take half. */
const MIN_FREE = { bytes: 256 * MIB, files: 1024 };

interface Amount {
  readonly bytes: number;
  readonly files: number;
}

export interface ScratchMeter {
  /** The largest file that the program may have. */
  readonly maxBytes: number;
  /** @param outputBytes the size of the result so far, which is on the same disk but does not count as scratch space */
  check(when: 'running' | 'ended', outputBytes: number): Promise<Cause | null>;
}

export function createScratchMeter(
  clock: Clock,
  { tree, shared, own, copiedRoot }: BorrowedSandbox,
  needs: Omit<SandboxNeeds, 'request'> & Partial<Pick<SandboxNeeds, 'request'>>,
  stdoutPath?: string,
): ScratchMeter {
  const { limits, isOverDiskLimit } = needs;
  const home = needs.request?.process?.session?.workspace.restoredHome ?? { bytes: 0, files: 0 };
  const added = { bytes: own.bytes + home.bytes + home.files * BLOCK_BYTES, files: own.entries.size + home.files };
  const inputs = { bytes: shared.bytes + added.bytes, files: shared.entries.size + added.files };
  const max = { bytes: inputs.bytes + limits.scratchMiB * MIB, files: inputs.files + limits.files };
  const [disk = '/'] = tree.scratchFolders;
  const freeAtStart = freeOf(disk);
  const { changes } = tree.files();
  /** What the inputs take on the disk before the program has changed them. */
  const copied = changes === undefined ? inputs : added;
  /** `used` is what the program sees, with all its inputs, and `stored` what its folders take on the disk. */
  let last = { at: clock.now(), tookMs: 0, free: freeAtStart, used: inputs, stored: copied };

  async function walk(free: Amount, outputBytes: number): Promise<void> {
    const since = clock.now();
    const stored = await measure(tree.scratchFolders, free, outputBytes);
    let used = { bytes: stored.bytes + inputs.bytes - copied.bytes, files: stored.files + inputs.files - copied.files };
    // That sum counts the inputs that the program has changed or deleted in an overlay too.
    if (changes !== undefined && (used.bytes > max.bytes || used.files > max.files))
      used = await measure(
        tree.scratchFolders.map((folder) => (folder === changes ? tree.files().workdir : folder)),
        free,
        outputBytes,
      );
    last = { at: clock.now(), tookMs: clock.now() - since, free, used, stored };
  }

  async function measure(folders: readonly string[], free: Amount, outputBytes: number): Promise<Amount> {
    const used = { bytes: -(copiedRoot?.bytes ?? 0), files: -(copiedRoot?.entries.size ?? 0) };
    // Inodes that are already counted, or do not count: a module's stdout is linked into its sandbox.
    const linked = new Set(stdoutPath === undefined ? [] : [statSync(stdoutPath).ino]);
    let isComplete = true;
    for (const folder of folders) {
      const wasRead = await walkFolder(folder, (_name, { blocks, nlink, ino }) => {
        used.files += 1;
        if (!linked.has(ino)) used.bytes += blocks * 512;
        if (nlink > 1) linked.add(ino);
        return used.files <= max.files && used.bytes <= max.bytes;
      });
      isComplete &&= wasRead;
    }
    for (const { deletedBytes } of await tree.openFiles()) used.bytes += deletedBytes;
    // What the program hides in unreadable folders shows only in the free space.
    if (!isComplete) used.bytes = Math.max(used.bytes, freeAtStart.bytes - free.bytes - outputBytes);
    return used;
  }

  return {
    maxBytes: max.bytes,
    async check(when, outputBytes) {
      const free = freeOf(disk);
      const isLow = (['bytes', 'files'] as const).some((unit) => free[unit] < Math.min(MIN_FREE[unit], freeAtStart[unit] / 2));
      const isSuspicious = (['bytes', 'files'] as const).some((unit) => last.used[unit] + last.free[unit] - free[unit] > max[unit]);
      const restMs =
        isLow || isSuspicious
          ? last.tookMs * WALK_INTERVAL_FACTOR.suspicious
          : Math.max(MIN_WALK_INTERVAL_MS, last.tookMs * WALK_INTERVAL_FACTOR.routine);
      const isDue = clock.now() - last.at >= restMs;
      if (isDue || when === 'ended') await walk(free, outputBytes);
      if (last.used.bytes > max.bytes) return 'scratch';
      if (last.used.files > max.files) return 'files';
      const written = last.stored.bytes + outputBytes - copied.bytes;
      const isWriting = written > MIB || last.stored.files > copied.files + FEW_FILES;
      // Large copies of the inputs count towards the machine's limit as written files do.
      const taken = written + (copied.bytes > MAX_COPIED.workerBytes && process.platform !== 'darwin' ? copied.bytes : 0);
      if ((isWriting || taken > MIB) && when === 'running' && isOverDiskLimit?.(taken) === true) return 'diskLimit';
      // On a full disk even a program that exits with 0 may have lost data.
      return (isLow && isWriting && when === 'running') || free.bytes < MIB || free.files === 0 ? 'disk' : null;
    },
  };
}

function freeOf(folder: string): Amount {
  const stats = statfsSync(folder);
  const { bavail, files, ffree } = stats;
  // A file system without a fixed number of inodes reports none.
  return { bytes: bavail * blockBytes(stats), files: files === 0 ? Number.MAX_SAFE_INTEGER : ffree };
}
