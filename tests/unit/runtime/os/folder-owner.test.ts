import { readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { beforeEach, describe, expect, it } from 'vitest';

import { claimFolder } from '#runtime/os/folder-owner.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

let folder: string;

beforeEach(async () => {
  folder = await temporaryFolder('owner');
});

describe('the owner of a folder', () => {
  const file = (): string => path.join(folder, 'owner');
  const inUse = (who: string): Error => new Error(`in use by ${who}`);

  it('is exclusive, and its file is removed on release', async () => {
    const release = await claimFolder(file(), inUse);
    await expect(claimFolder(file(), inUse)).rejects.toMatchObject({
      message: 'in use by this process already',
    });
    await release();
    expect(await readdir(folder)).toEqual([]);
    await (
      await claimFolder(file(), inUse)
    )();
  });

  it('is refused while another live process owns it', async () => {
    await writeFile(file(), JSON.stringify({ pid: process.ppid, startedAt: null }));
    await expect(claimFolder(file(), inUse)).rejects.toMatchObject({
      message: `in use by another process (${process.ppid})`,
    });
    expect(JSON.parse(await readFile(file(), 'utf8'))).toMatchObject({ pid: process.ppid });
  });

  it.each([
    ['has died', { pid: 2 ** 30, startedAt: null }],
    ['has written an invalid record', 'nonsense'],
  ])('is ignored if it %s', async (_, owner) => {
    await writeFile(file(), JSON.stringify(owner));
    const release = await claimFolder(file(), inUse);
    expect(JSON.parse(await readFile(file(), 'utf8'))).toMatchObject({ pid: process.pid });
    await release();
  });

  it.runIf(process.platform === 'linux')('is ignored if its pid belongs to a later process', async () => {
    await writeFile(file(), JSON.stringify({ pid: process.ppid, startedAt: '1' }));
    await (
      await claimFolder(file(), inUse)
    )();
  });

  it('leaves the file of a successor alone', async () => {
    const release = await claimFolder(file(), inUse);
    await writeFile(file(), 'a successor');
    await release();
    expect(await readFile(file(), 'utf8')).toBe('a successor');
  });
});
