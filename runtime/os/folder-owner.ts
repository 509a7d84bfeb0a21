import { link, rm, writeFile } from 'node:fs/promises';

import { z } from 'zod';

import { ifPossible } from '#runtime/errors.ts';

import { nullIfMissing, readIfPresent } from './missing-file.ts';
import { isAlive, startedAt } from './processes.ts';
import { rename } from './rename.ts';

const OwnerSchema = z.object({ pid: z.int(), startedAt: z.string().nullable() });

/**
 * Makes this process the owner of a folder until the returned function is called.
 *
 * A dead owner is ignored even if a later process has its pid, which is likely after a power failure.
 *
 * @param file the lock file that names the owner
 * @param inUse creates the error for a folder that a live process owns, including this one; `who` completes "in use by …"
 */
export async function claimFolder(file: string, inUse: (who: string) => Error): Promise<() => Promise<void>> {
  const temporaryFile = `${file}.${process.pid}`;
  const own = JSON.stringify({ pid: process.pid, startedAt: startedAt(process.pid) });
  await writeFile(temporaryFile, own, { mode: 0o600 });
  try {
    if (!(await tryLink(temporaryFile, file))) {
      const found = await textOf(file);
      const owner = runningOwnerPid(found);
      if (owner !== null) throw inUse(owner === process.pid ? 'this process already' : `another process (${owner})`);
      if (!(await removeStaleLock(file, found, `${temporaryFile}.dead`)) || !(await tryLink(temporaryFile, file)))
        throw inUse('another process');
    }
  } finally {
    await rm(temporaryFile, { force: true });
  }
  return async () => {
    if ((await textOf(file)) === own) await rm(file, { force: true });
  };
}

/** The pid of the live process that owns the folder, or null. */
export async function folderOwner(file: string): Promise<number | null> {
  return runningOwnerPid(await textOf(file));
}

/** Uses `link` because it fails if the file exists, and the file appears with its full content. */
async function tryLink(temporaryFile: string, file: string): Promise<boolean> {
  try {
    await link(temporaryFile, file);
    return true;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EEXIST') return false;
    throw error;
  }
}

/** Removes a dead owner's lock file. It is moved aside first, and put back if a live process has replaced it in the meantime. */
async function removeStaleLock(file: string, found: string, aside: string): Promise<boolean> {
  await rename(file, aside).catch(nullIfMissing);
  const taken = await textOf(aside);
  const isDead = taken === found || taken === '';
  if (!isDead) await tryLink(aside, file);
  await rm(aside, { force: true });
  return isDead;
}

/** Returns an empty string if the file does not exist. */
async function textOf(file: string): Promise<string> {
  return (await readIfPresent(file)) ?? '';
}

function runningOwnerPid(text: string): number | null {
  const owner = ifPossible(() => OwnerSchema.parse(JSON.parse(text)));
  if (owner === undefined || !isAlive(owner.pid)) return null;
  const began = startedAt(owner.pid);
  const isReused = began !== null && owner.startedAt !== null && began !== owner.startedAt;
  return isReused ? null : owner.pid;
}
