import { rename, rm, stat, symlink, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { stampFiles } from '#agent/access/file-stamp.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function machine() {
  const top = await temporaryFolder('stamp');
  await writeFiles(top, { 'v1/m/weights': 'one', 'v2/m/weights': 'two', 'software/weights': 'one', 'other/weights': 'one' });
  const at = (name: string): string => path.join(top, name);
  await symlink(at('v1'), at('models'));
  const folders = ['models', 'other'].map((name) => ({ name, path: at(name), tenants: ['default'] }));
  function stamp(process = {}, hosts: string[] = []) {
    const access = { hosts, mounts: ['models'] };
    const command = { process: { argv: ['/usr/bin/env', '/usr/absent'], access, ...process } };
    const owner = { access: { hosts, folders }, software: [at('software')] };
    return stampFiles(owner, command as AttemptSpec);
  }
  return { at, stamp };
}

describe.runIf(process.platform === 'linux')('the stamp of a server’s files', () => {
  it('is the same in each start, whatever happens in a folder that the server does not mount', async () => {
    const { at, stamp } = await machine();
    const before = await stamp();
    await writeFile(at('other/weights'), 'other');
    expect(await stamp()).toEqual(before);
  });

  it.each(['models/m/weights', 'software/weights'])('changes if %s is replaced by a file of the same size and time', async (file) => {
    const { at, stamp } = await machine();
    const before = await stamp();
    const { atime, mtime } = await stat(at(file));
    await utimes(at('v2/m/weights'), atime, mtime);
    await rename(at('v2/m/weights'), at(file));
    expect(await stamp()).not.toEqual(before);
  });

  it('changes with the target of a linked folder', async () => {
    const { at, stamp } = await machine();
    const before = await stamp();
    await rm(at('models'));
    await symlink(at('v2'), at('models'));
    expect(await stamp()).not.toEqual(before);
  });

  it('changes with the image, the inputs and the named files of the system', async () => {
    const { stamp } = await machine();
    const others = [{ environment: { archive: { sha256: 'a' } } }, { bundles: [{ body: { sha256: 'a' } }] }, { env: { M: '/usr/bin/id' } }];
    expect(new Set(await Promise.all([{}, ...others].map(async (process) => (await stamp(process))?.source))).size).toBe(4);
  });

  it('lets two machines compare only a folder that they share', async () => {
    const [one, other] = [await machine(), await machine()];
    const { storage, mounted } = (await one.stamp()) ?? {};
    expect((await other.stamp())?.storage).not.toBe(storage);
    await writeFile(one.at('software/weights'), 'two');
    expect(await one.stamp()).toMatchObject({ storage, mounted });
    await writeFile(one.at('models/m/weights'), 'three');
    expect(await one.stamp()).toMatchObject({ storage, mounted: expect.not.stringMatching(mounted ?? '') });
  });

  it('does not take another folder at the same path, as in a second container, for a shared one', async () => {
    const { at, stamp } = await machine();
    const before = await stamp();
    await rm(at('models'));
    await symlink(at('v2'), at('models'));
    expect((await stamp())?.storage).not.toBe(before?.storage);
  });

  it('says nothing about a path outside /usr', async () => {
    const { at, stamp } = await machine();
    const process = { argv: [`/usr/..${at('other')}`] };
    const before = await stamp(process);
    await writeFile(at('other/weights'), 'other');
    expect(await stamp(process)).toEqual(before);
  });

  it('is unknown if the paths cannot be listed', async () => {
    const { stamp } = await machine();
    const process = { argv: [`/usr/${'a'.repeat(200_000)}`] };
    expect(await stamp(process)).toBeUndefined();
  });

  it('is unknown for a server that may download', async () => {
    const { stamp } = await machine();
    expect(await stamp({}, ['example.org'])).toBeUndefined();
  });
});
