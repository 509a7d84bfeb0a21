import { randomUUID } from 'node:crypto';
import { constants, copyFile, rm } from 'node:fs/promises';
import path from 'node:path';

import { hasRoom, NoRoomError } from '#agent/bundle/disk-room.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { type Disk, diskOf } from '#runtime/os/disk-space.ts';

import { MAX_COPIED, type WorkPlan } from './working-directory.ts';

/** Placement counts a job's inputs once for a machine. Without overlays each sandbox copies them, so the agent checks that the copies fit. */
export class CopyRoom {
  readonly #folder: string;
  readonly #readDisk: (folder: string) => Promise<Disk>;
  /** The bytes of copies that may not have been written yet, keyed by the function that `reserve` returned for them. */
  readonly #pending = new Map<object, number>();

  constructor(folder: string, readDisk: (folder: string) => Promise<Disk> = diskOf) {
    this.#folder = folder;
    this.#readDisk = readDisk;
  }

  /** Returns a function to call when the copies are written or given up. @throws NoRoomError */
  async reserve(plan: WorkPlan): Promise<() => void> {
    if (plan.bytes <= MAX_COPIED.bytes || (await this.#canClone(plan))) return () => undefined;
    const disk = await this.#readDisk(this.#folder);
    const needed = [...this.#pending.values()].reduce((sum, bytes) => sum + bytes, plan.bytes);
    if (!hasRoom(needed, disk))
      throw new NoRoomError(
        `its machine copies the inputs for each shard: ${sizeText(needed)} are needed, and ${sizeText(disk.free)} are free`,
      );
    const done = (): void => void this.#pending.delete(done);
    this.#pending.set(done, plan.bytes);
    return done;
  }

  /** Whether the file system makes copy-on-write clones, which take no disk space. */
  async #canClone({ entries }: WorkPlan): Promise<boolean> {
    const file = [...entries.values()].find((entry) => entry.kind === 'file');
    if (file === undefined || process.platform === 'darwin') return true;
    const trial = path.join(this.#folder, `clone-${randomUUID()}`);
    const cloning = copyFile(path.join(file.layer, file.path), trial, constants.COPYFILE_FICLONE_FORCE);
    const [{ status }] = await Promise.allSettled([cloning]);
    await rm(trial, { force: true });
    return status === 'fulfilled';
  }
}
