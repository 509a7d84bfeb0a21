import { execFileSync } from 'node:child_process';
import { chmod, mkdir, stat } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { clusterFolder } from '#runtime/database/embedded/cluster-folder.ts';
import { prepareCluster } from '#runtime/database/embedded/cluster.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { openBackupFolder } from '#store/dump/backup-folder.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** As a Windows drive in WSL. */
const WITHOUT_MODES = ['--perms=a+rwx', '--chmod-ignore'];

async function mount(options: readonly string[]): Promise<{ real: string; drive: string }> {
  const folder = await temporaryFolder('drive');
  await chmod(folder, 0o755);
  const real = path.join(folder, 'real');
  const drive = path.join(folder, 'drive');
  for (const each of [real, drive]) await mkdir(each);
  execFileSync('bindfs', [...options, real, drive]);
  onTestFinished(() => void execFileSync('umount', [drive]));
  return { real, drive };
}

it('a new or moved data folder without modes is named with --data, and one with wrong modes is repaired', async () => {
  const { real, drive } = await mount(WITHOUT_MODES);
  const refusal = { code: 'DATABASE', message: expect.stringContaining(`${drive} cannot hold`), fix: expect.stringContaining('--data') };
  await expect(prepareCluster(clusterFolder(drive))).rejects.toMatchObject(refusal);
  const { data } = await prepareCluster(clusterFolder(real));
  await expect(prepareCluster(clusterFolder(drive))).rejects.toMatchObject(refusal);
  await chmod(data, 0o777);
  await prepareCluster(clusterFolder(real));
  expect((await stat(data)).mode & 0o777).toBe(0o700);
});

it('a key’s folder without modes is named with the options that move it', async () => {
  const { drive } = await mount(WITHOUT_MODES);
  expect(() => loadOrCreateKey(drive, 'device')).toThrow('--data or --state');
});

it('a backup folder whose mode this user may not change is refused with the name of a subfolder', async () => {
  const { drive } = await mount(['--chmod-deny']);
  await expect(openBackupFolder(drive, '')).rejects.toMatchObject({
    code: 'BAD_CONFIGURATION',
    fix: expect.stringContaining(path.join(drive, 'corpgrid')),
  });
});
