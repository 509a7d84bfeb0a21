import { mkdir, rm } from 'node:fs/promises';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { claimFolder, folderOwner } from '#runtime/os/folder-owner.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

/** Where one agent keeps what must outlive it. */
export interface StateFolder {
  readonly root: string;
  readonly keys: string;
  /** Verified modules by hash. */
  readonly cache: string;
  /** One folder per running attempt; emptied at each start. */
  readonly work: string;
  /** Lets another agent have the folder. */
  release(): Promise<void>;
  /** As `release`; a folder that was made just now, for a start that came to nothing, goes again. */
  abandon(): Promise<void>;
}

const lockIn = (root: string): string => path.join(root, 'agent.lock');

/** The pid of the agent that runs with this folder; null: none does. */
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
  const folders = { keys: path.join(root, 'keys'), cache: path.join(root, 'cache'), work };
  for (const folder of [folders.cache, folders.work]) await mkdir(folder, { recursive: true, mode: 0o700 });
  return {
    root,
    ...folders,
    release,
    abandon: () => (made === undefined ? release() : rm(root, { recursive: true, force: true })),
  };
}
