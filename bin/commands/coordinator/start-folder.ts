import { mkdir, readdir, rm, rmdir } from 'node:fs/promises';
import path from 'node:path';

import { clusterFolder } from '#runtime/database/embedded/cluster-folder.ts';
import { readClusterState } from '#runtime/database/embedded/cluster-state.ts';
import { GridError } from '#runtime/errors.ts';
import { claimFolder, folderOwner } from '#runtime/os/folder-owner.ts';
import { UPGRADE_BACKUPS } from '#store/dump/backup-folder.ts';

/** A data folder in which a grid is being started or imported. The caller must call `keep` or `discard`. */
export interface StartFolder {
  /** Call this when the start has succeeded. */
  keep(): Promise<void>;
  /** Call this when the start has failed. It removes the folder if it was created for this start, and otherwise changes nothing. */
  discard(): Promise<void>;
}

const LOCK_NAME = 'start.owner';

/**
 * Creates the folder if necessary, and lets only one process at a time start in a new one. If the creator finds files in it, another start
 * was faster and owns it. Nothing is ever removed from an existing folder, and coordinators that share one may start concurrently.
 *
 * @throws GridError CONFLICT while another process is starting there
 */
export async function beginIn(dataFolder: string): Promise<StartFolder> {
  const made = await mkdir(dataFolder, { recursive: true, mode: 0o700 });
  const owner = path.join(dataFolder, LOCK_NAME);
  const isOld = made === undefined && (await readdir(dataFolder)).some((name) => !name.startsWith(LOCK_NAME));
  if (isOld && (await folderOwner(owner)) === null) return { keep: async () => {}, discard: async () => {} };
  const release = await claimFolder(owner, (who) => inUse(dataFolder, who));
  let isOurs = made !== undefined && (await readdir(dataFolder)).length === 1;

  async function empty(): Promise<void> {
    const state = await readClusterState(clusterFolder(dataFolder).state).catch(() => null);
    // The database of DATABASE_URL may have been migrated, so its backup stays.
    const names = (await readdir(dataFolder))
      .filter((name) => name !== LOCK_NAME && name !== UPGRADE_BACKUPS)
      .map((name) => path.join(dataFolder, name));
    for (const entry of [...names, state?.place ?? []].flat()) await rm(entry, { recursive: true, force: true });
  }

  return {
    keep() {
      isOurs = false;
      return release();
    },
    async discard() {
      if (!isOurs) return release();
      await empty();
      await release();
      // Another process may already be starting here, so only empty folders are removed.
      for (let folder = dataFolder; folder.length >= (made ?? dataFolder).length; folder = path.dirname(folder)) {
        if (!(await isRemoved(folder))) return;
      }
    },
  };
}

async function isRemoved(folder: string): Promise<boolean> {
  return rmdir(folder).then(
    () => true,
    () => false,
  );
}

function inUse(dataFolder: string, who: string): GridError {
  return new GridError('CONFLICT', `A grid is being started or imported in ${dataFolder} by ${who}.`, {
    path: '--data',
    fix: 'wait until that is done, or use another data folder',
  });
}
