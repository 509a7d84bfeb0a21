import { mkdir, rm } from 'node:fs/promises';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { claimFolder, folderOwner } from '#runtime/os/folder-owner.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

/** The folder with an agent's persistent state. */
export interface StateFolder {
  readonly root: string;
  readonly keys: string;
  /** Verified modules by hash. */
  readonly cache: string;
  /** One folder per running attempt; emptied at each start. */
  readonly work: string;
  /** The copy of the settings in /etc that commands see. */
  readonly settings: string;
  /** The file that lists the GPU plans of models that have failed. */
  readonly plans: string;
  /** Unlocks the folder for another agent. */
  release(): Promise<void>;
  /** Like `release`, after a failed start; it also removes the folder if this start created it. */
  abandon(): Promise<void>;
}

const lockIn = (root: string): string => path.join(root, 'agent.lock');

/** The pid of the agent that is using this folder, or null. */
export async function agentIn(root: string): Promise<number | null> {
  return folderOwner(lockIn(root));
}

/** Opens the folder for this process alone. */
export async function openStateFolder(root: string): Promise<StateFolder> {
  const made = await mkdir(root, { recursive: true, mode: 0o700 });
  const release = await claimFolder(lockIn(root), (who) => {
    const fix = 'stop it, or give this agent another folder with --state';
    return new GridError('BAD_CONFIGURATION', `${root} is in use by ${who}`, { path: '--state', fix });
  });
  const work = path.join(root, 'work');
  await removeTree(path.resolve(work));
  const folders = { keys: path.join(root, 'keys'), cache: path.join(root, 'cache'), work, plans: path.join(root, 'gpu-plans.json') };
  for (const folder of [folders.cache, folders.work]) await mkdir(folder, { recursive: true, mode: 0o700 });
  return {
    root,
    ...folders,
    settings: path.resolve(root, 'public-settings'),
    release,
    abandon: () => (made === undefined ? release() : rm(root, { recursive: true, force: true })),
  };
}
