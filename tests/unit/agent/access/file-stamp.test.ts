import { copyFile, readdir, rename, rm, stat, symlink, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { watchFiles } from '#agent/access/file-stamp.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function machine() {
  const top = await temporaryFolder('stamp');
  await writeFiles(top, { 'v1/m/weights': 'one', 'v2/m/weights': 'two', 'software/weights': 'one', 'other/weights': 'one' });
  const at = (name: string): string => path.join(top, name);
  await symlink(at('v1'), at('models'));
  const folders = ['models', 'other'].map((name) => ({ name, path: at(name), tenants: ['default'] }));
  function start(process = {}, hosts: string[] = [], startedAt = Date.now()) {
    const access = { hosts, mounts: ['models'] };
    const command = { process: { argv: ['/usr/bin/env', '/usr/absent'], access, ...process } };
    const owner = { access: { hosts, folders }, software: [at('software')], stateFolder: at('state') };
    return watchFiles(owner, command as AttemptSpec, startedAt);
  }
  const stamp = async (process = {}, hosts: string[] = []) => (await start(process, hosts)([])).source;
  const contents = async (argv: string[], shown: string[] = []) => (await start({ argv })(shown)).contents;
  return { at, start, stamp, contents, write: (files: Record<string, string>) => writeFiles(top, files) };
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

  it.each([
    [['llama-server', '-m', '/data/models/m/weights'], ['/data/models/m/weights'], [], false],
    [['/bin/sh', '-c', 'exec python3 -m vllm.entrypoints.openai.api_server --model input'], ['input'], [], false],
    [['vllm', 'serve', 'publisher/model'], ['publisher/model'], ['hub.example'], true],
    [['sh', 'start.sh'], ['/data/models/m/weights'], [], true],
    [['llama-server', '-m', 'x'], [], [], true],
    [['./llama-server', '-m', 'input'], ['input'], [], true],
    [['sh', '-c', 'llama-server -m input $(cat /data/models/*.args)'], ['input'], [], true],
    [['/data/models/llama-server', '-m', 'input'], ['input'], [], true],
    [['sglang', '-m', 'input'], ['input'], [], true],
  ])('of %j, which shows %j and may reach %j, is partial: %s', async (argv, shown, hosts, isPartial) => {
    const { start, write } = await machine();
    await write({ 'v1/llama-server': '#!/bin/sh\n', 'software/bin/sglang': '#!/bin/sh\n', 'software/bin/vllm': '#!/bin/python3\n' });
    expect((await start({ argv }, hosts)(shown)).isPartial === true).toBe(isPartial);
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
    expect(new Set(await Promise.all([{}, ...others].map(async (process) => stamp(process)))).size).toBe(4);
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

describe.runIf(process.platform === 'linux')('the hash of a server’s weights', () => {
  const CACHED = 'models--org--m/snapshots/1/weights';

  it.each([
    ['a.gguf', ['server', '-m', '/data/models/a.gguf'], []],
    ['my a.gguf', ['server', '--model=/data/models/my a.gguf'], []],
    ['a.gguf', ['sh', '-c', 'cd /data/models && ./start'], ['a.gguf']],
    ['a/weights', ['start.sh'], ['/data/models/a']],
    ['a-00002-of-00002.gguf', ['start.sh'], ['/data/models/a-00001-of-00002.gguf']],
    [`hub/${CACHED}`, ['vllm', 'serve', 'org/m'], ['org/m']],
  ])('follows the contents of %s for %j and %j, and not those of another model', async (file, argv, shown) => {
    async function hashOf(own: string, other: string) {
      const { write, contents } = await machine();
      await write({ [`v1/${file}`]: `\0${own}`, 'v1/other.gguf': `\0${other}` });
      return contents(argv, shown);
    }
    const first = await hashOf('one', 'one');
    expect(await hashOf('one', 'two')).toBe(first);
    expect(await hashOf('two', 'one')).not.toBe(first);
  });

  it('covers the whole folder of a script, without programs and hidden files', async () => {
    const [one, other] = [await machine(), await machine()];
    const argv = ['python3', '/data/models/serve.py'];
    await one.write({ 'v1/serve.py': 'load()', 'v1/.cache/downloaded': 'today' });
    await other.write({ 'v1/serve.py': 'load()' });
    await copyFile('/usr/bin/env', other.at('v1/program'));
    expect(await one.contents(argv)).toBe(await other.contents(argv));
    await other.write({ 'v1/m/weights': 'two' });
    expect(await one.contents(argv)).not.toBe(await other.contents(argv));
  });

  it('covers a named file of --software', async () => {
    const { at, write, contents } = await machine();
    const before = await contents([at('software/weights')]);
    await write({ 'software/weights': 'two' });
    expect(await contents([at('software/weights')])).not.toBe(before);
  });

  it('says nothing about a file that the server cannot see', async () => {
    const { at, write, contents } = await machine();
    await symlink(at('other'), at('v1/link'));
    const paths = [at('other/weights'), '/data/models/../other/weights', '/data/other/weights', '/data/models/link/weights'];
    const before = await contents(paths, paths);
    await write({ 'other/weights': 'two' });
    expect(await contents(paths, paths)).toBe(before);
  });

  it('reads a large file once, and again after a change', async () => {
    const { at, write, contents } = await machine();
    await write({ 'v1/large': 'a'.repeat(2 ** 20) });
    const first = await contents([]);
    const [entry] = await readdir(at('state/file-hashes'));
    await writeFile(at(`state/file-hashes/${entry}`), '0'.repeat(64));
    expect(await contents([])).not.toBe(first);
    await write({ 'v1/large': 'a'.repeat(2 ** 20) });
    expect(await contents([])).toBe(first);
  });

  it('is not that of a file which has replaced the loaded one', async () => {
    const { write, start, contents } = await machine();
    const running = start();
    await running(['/absent']);
    await write({ 'v1/m/weights': 'two' });
    expect((await running([])).contents).not.toBe(await contents([]));
  });

  it('ignores a folder of libraries that the command names', async () => {
    const { at, write, contents } = await machine();
    const argv = ['sh', '-c', `LD_LIBRARY_PATH=${at('software')} server -m /data/models/m/weights`];
    const before = await contents(argv);
    await write({ 'software/weights': 'two' });
    expect(await contents(argv)).toBe(before);
  });

  it('ignores another model that was added since the start', async () => {
    const { write, start, contents } = await machine();
    const running = start({}, [], Date.now() + 60_000);
    await running([]);
    await write({ 'v1/new.gguf': 'two' });
    expect((await running(['/data/models/m'])).contents).toBe(await contents([], ['/data/models/m']));
  });
});
