import { existsSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { claimFolder } from '#runtime/os/folder-owner.ts';

import { waitUntil } from './wait-until.ts';

const IN_USE = new Error('another process is making the fixture');
const MAX_WAIT_MS = 1_800_000;
const making = new Map<string, Promise<string>>();

async function makeAlone(folder: string, make: (folder: string) => unknown): Promise<void> {
  const release = await claimFolder(`${folder}.owner`, () => IN_USE).catch((error: unknown) =>
    error === IN_USE ? null : Promise.reject(error),
  );
  try {
    if (release === null || existsSync(`${folder}.complete`)) return;
    await rm(folder, { recursive: true, force: true });
    await make(folder);
    await writeFile(`${folder}.complete`, '');
  } finally {
    await release?.();
  }
}

/** Returns the folder, after `make` has created it in this process or another. It is made in place, because programs know their path. */
export function madeOnce(folder: string, make: (folder: string) => unknown): Promise<string> {
  async function obtain(): Promise<string> {
    await mkdir(path.dirname(folder), { recursive: true });
    const isComplete = (): boolean => existsSync(`${folder}.complete`);
    await waitUntil(`${folder} is made`, () => isComplete() || makeAlone(folder, make).then(isComplete), MAX_WAIT_MS, 100);
    return folder;
  }
  const result = making.get(folder) ?? obtain().finally(() => making.delete(folder));
  making.set(folder, result);
  return result;
}
