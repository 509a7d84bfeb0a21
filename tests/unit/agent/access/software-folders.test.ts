import { mkdir, rm, symlink } from 'node:fs/promises';
import { homedir } from 'node:os';

import { expect, it, vi } from 'vitest';

import { openSoftware } from '#agent/access/software-folders.ts';
import { softwareOf } from '#bin/commands/access-options.ts';
import { realHost } from '#runtime/host.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function machine() {
  const root = await temporaryFolder('software', '/var/tmp');
  for (const name of ['state/keys', 'solver-2/bin']) await mkdir(`${root}/${name}`, { recursive: true });
  await symlink('solver-2', `${root}/solver`);
  return { root, context: { stateFolder: `${root}/state`, scheduler: realHost().scheduler, log: { warn: vi.fn<() => void>() } } };
}

it('refuses folders that are missing, private or the sandbox’s own', async () => {
  const { root, context } = await machine();
  for (const folder of ['/', root, `${root}/state/keys`]) await expect(openSoftware([folder], context)).rejects.toThrow('state folder');
  for (const folder of ['/etc', '/usr', '/tmp', '/proc/sys', homedir(), `${root}/missing`])
    await expect(openSoftware([folder], context)).rejects.toMatchObject({ path: '--software' });
  await expect(openSoftware([`${root}/solver`], { ...context, platform: 'darwin' })).rejects.toThrow('only Linux');
  expect(() => softwareOf({ software: [''] })).toThrow('empty');
});

it('mounts a link and its target, and drops a link that has come to lead to the state folder', async () => {
  const { root, context } = await machine();
  const list = await openSoftware([`${root}/solver`, `${root}/solver/bin`], context);
  const source = `${root}/solver-2`;
  expect(await list()).toEqual([source, `${root}/solver`].map((target) => ({ source, target })));
  await rm(`${root}/solver`);
  await symlink('state', `${root}/solver`);
  expect([await list(), await list()]).toEqual([[], []]);
  expect(context.log.warn).toHaveBeenCalledTimes(2);
});
