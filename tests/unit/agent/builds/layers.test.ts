import fs from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { BuildFailure } from '#agent/builds/build-failure.ts';
import { BuildTarget } from '#agent/builds/build-target.ts';
import { BuildLayers, ReuseError } from '#agent/builds/layers/build-layers.ts';
import { LayerCache } from '#agent/bundle/layer-cache.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { buildCacheIn } from '#tests/support/builds/layer-builder.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Each package here is a folder with one file and a link. tests/integration/builds/one-more-package.slow.test.ts has real ones. */

/** Keeps the file's inode, size and modification time. */
function overwrite(file: string): void {
  const { ctimeMs } = fs.statSync(file);
  // A real command starts later than the next tick of the file system's clock.
  do {
    fs.writeFileSync(file, '!');
    fs.utimesSync(file, 1, 1);
  } while (fs.statSync(file).ctimeMs === ctimeMs);
}

async function openBuilder(given?: string) {
  const folder = given ?? (await temporaryFolder('layers'));
  const limit = { bytes: Infinity };
  let time = 0;
  const options = { folder: path.join(folder, 'builds'), now: () => (time += 1_000), maxBytes: () => Promise.resolve(limit.bytes) };
  const store = await new LayerCache(options).open();

  function start(tenant = 'a') {
    const tree = fs.mkdtempSync(path.join(folder, 'tree-'));
    const layers = new BuildLayers(
      { tree, platform: 'linux-x64', target: new BuildTarget('linux-x64'), note() {} },
      buildCacheIn(folder, tenant),
      store,
      [],
    );
    /** Each letter is a package. Returns those that had to be installed. */
    async function install(
      letters: string,
      {
        kind = 'conda',
        isPinned = true,
        script = (): void => {},
      }: { kind?: 'conda' | 'npm'; isPinned?: boolean; script?: () => void } = {},
    ) {
      let installed = '';
      async function run(missing: readonly string[]): Promise<void> {
        for (const name of missing) {
          fs.mkdirSync(`${tree}/${name}`);
          fs.writeFileSync(`${tree}/${name}/file`, name);
          fs.utimesSync(`${tree}/${name}/file`, 1, 1);
          fs.symlinkSync('file', `${tree}/${name}/link`);
          installed += name;
        }
        script();
      }
      await layers.install({ kind, packages: letters.split(''), isPinned, run });
      return installed;
    }
    /** The letter `s` cannot be installed separately. Every package also writes the file `shared`. */
    async function installParts(letters: string, script = (_parts: string): void => {}) {
      const parts = `${tree}/.corpgrid-cross/parts`;
      let installed = '';
      function write(root: string, name: string): void {
        fs.mkdirSync(`${root}/lib`, { recursive: true });
        for (const file of [name, 'shared']) fs.writeFileSync(`${root}/lib/${file}`, name);
        installed += name;
      }
      await layers.install({
        kind: 'Python',
        packages: letters.split(''),
        isPinned: true,
        run: async (missing) => missing.forEach((name) => write(tree, name)),
        async runSeparately(missing) {
          for (const [n, name] of missing.entries()) if (name !== 's') write(`${parts}/${n}`, name);
          script(parts);
        },
      });
      return installed;
    }
    return { tree, layers, install, installParts, [Symbol.asyncDispose]: () => layers.release(() => removeTree(tree)) };
  }

  async function build(letters: string, tenant?: string): Promise<string> {
    await using one = start(tenant);
    const installed = await one.install(letters);
    const names = fs.readdirSync(one.tree).sort();
    expect(names.map((name) => fs.readFileSync(`${one.tree}/${name}/link`, 'utf8')).join('')).toBe(letters);
    expect((await one.layers.hashes())?.sort()).toEqual(names.map((name) => [`${name}/file`, sha256Hex(Buffer.from(name))]));
    return installed;
  }
  return { folder, store, limit, start, build };
}

it('a build reuses only its tenant’s layers, and only those whose packages it all wants', async () => {
  const { build } = await openBuilder();
  const installed = [];
  for (const letters of ['ab', 'abc', 'abd', 'abce', 'abce', 'ac']) installed.push(await build(letters));
  expect(installed).toEqual(['ab', 'c', 'd', 'e', '', 'ac']);
  expect(await build('ab', 'other')).toBe('ab');
});

it('a build that adds, removes or replaces a separate package installs no other, and gets no file of a removed one', async () => {
  const { start } = await openBuilder();
  const installed = [];
  for (const letters of ['abc', 'ab', 'adc', 'asb', 'bs', 'b']) {
    await using one = start();
    await one.install('x');
    installed.push(await one.installParts(letters));
    const files = letters
      .split('')
      .map((name) => [`lib/${name}`, name])
      .concat([['lib/shared', letters.replace('s', '').slice(-1)]]);
    const hashes = (await one.layers.hashes())?.filter(([name]) => name.startsWith('lib/'));
    expect(new Map(hashes)).toEqual(new Map(files.map(([name, text = '']) => [name, sha256Hex(Buffer.from(text))])));
    expect(files.map(([name]) => [name, fs.readFileSync(`${one.tree}/${name}`, 'utf8')])).toEqual(files);
  }
  expect(installed).toEqual(['abc', '', 'd', 's', '', '']);
});

it('a later package manager’s layer is reused only with the same separate packages', async () => {
  const { start } = await openBuilder();
  const installed = [];
  for (const letters of ['ab', 'a', 'ab']) {
    await using one = start();
    await one.installParts(letters);
    installed.push(await one.install('x', { kind: 'npm' }));
  }
  expect(installed).toEqual(['x', 'x', '']);
});

it('separate packages are installed even if the cache has no room for them', async () => {
  const { start, limit, store } = await openBuilder();
  limit.bytes = 0;
  await using one = start();
  await one.installParts('ab');
  expect(fs.readdirSync(`${one.tree}/lib`).sort()).toEqual(['a', 'b', 'shared']);
  expect(await store.entries()).toEqual([]);
});

it('separate packages follow no link, and are not kept if their installation has changed the tree', async () => {
  const { start, folder, store } = await openBuilder();
  await using changed = start();
  await expect(changed.installParts('a', () => fs.writeFileSync(`${changed.tree}/planted`, ''))).rejects.toThrow(ReuseError);
  expect(await store.entries()).toEqual([]);

  const outside = fs.mkdtempSync(`${folder}/outside-`);
  fs.writeFileSync(`${outside}/secret`, '');
  await using linkedPart = start();
  function linkPart(parts: string): void {
    fs.mkdirSync(parts, { recursive: true });
    fs.symlinkSync(outside, `${parts}/0`);
  }
  expect(await linkedPart.installParts('s', linkPart)).toBe('s');
  await using linkedFolder = start();
  await linkedFolder.install('x', { script: () => fs.symlinkSync(outside, `${linkedFolder.tree}/lib`) });
  await expect(linkedFolder.installParts('a')).rejects.toThrow(/lib is a folder in only one/);
  expect(fs.readdirSync(outside)).toEqual(['secret']);
});

it('what a package writes into a reused file reaches neither a concurrent build nor a later one', async () => {
  const { build, start } = await openBuilder();
  await build('a');
  {
    await using first = start();
    await using second = start();
    expect([await first.install('a'), await second.install('a')]).toEqual(['', '']);
    await first.install('x', { kind: 'npm', script: () => overwrite(`${first.tree}/a/file`) });
    expect(await first.layers.hashes()).toContainEqual(['a/file', sha256Hex(Buffer.from('!'))]);
    expect(fs.readFileSync(`${second.tree}/a/file`, 'utf8')).toBe('a');
  }
  await expect(build('ab')).rejects.toThrow(ReuseError);
  expect(await build('ab')).toBe('ab');
});

it('a layer whose file a later package has enlarged is dropped', async () => {
  const { start, store } = await openBuilder();
  {
    await using one = start();
    await one.install('a');
    fs.truncateSync(`${one.tree}/a/file`, 1e6);
  }
  expect(await store.entries()).toEqual([]);
});

it('nothing is kept after a change outside an installation, or of packages without a hash', async () => {
  const { start, store } = await openBuilder();
  await using changed = start();
  fs.writeFileSync(`${changed.tree}/left-by-the-resolver`, '');
  await using unpinned = start();
  expect([await changed.install('a'), await unpinned.install('a', { isPinned: false })]).toEqual(['a', 'a']);
  await unpinned.install('b', { kind: 'npm' });
  expect(await store.entries()).toEqual([]);
});

it('an addition that fails or changes another package asks for a clean build', async () => {
  const { build, start } = await openBuilder();
  await build('a');
  await using clashing = start();
  await expect(clashing.install('ab', { script: () => fs.rmSync(`${clashing.tree}/a/file`) })).rejects.toThrow(
    /change files of the others/,
  );
  await using failing = start();
  const script = (): never => {
    throw new BuildFailure('no wheel');
  };
  await expect(failing.install('ab', { script })).rejects.toThrow(ReuseError);
});

it('a layer repeats the removals and replacements of a later package manager', async () => {
  const { start } = await openBuilder();
  for (const installed of ['x', '']) {
    await using one = start();
    await one.install('ab');
    function script(): void {
      fs.rmSync(`${one.tree}/a`, { recursive: true });
      fs.symlinkSync('x', `${one.tree}/a`);
      fs.renameSync(`${one.tree}/b/file`, `${one.tree}/b/link`);
    }
    expect(await one.install('x', { kind: 'npm', script })).toBe(installed);
    expect(fs.readdirSync(`${one.tree}/b`)).toEqual(['link']);
    expect(['a', 'b'].map((name) => fs.readFileSync(`${one.tree}/${name}/link`, 'utf8'))).toEqual(['x', 'b']);
  }
});

it.each(['1', 'changes'])('layers survive a restart, and damage to the file %s is noticed', async (name) => {
  const { folder, build } = await openBuilder();
  await build('a');
  const restarted = await openBuilder(folder);
  expect(await restarted.build('a')).toBe('');
  for (const file of fs.globSync(`${folder}/builds/*/${name}`)) overwrite(file);
  await expect(restarted.build('a')).rejects.toThrow(/changed or removed/);
  expect(await restarted.build('a')).toBe('a');
});

it('layers stay within their limit, and one that is too large evicts no other', async () => {
  const { folder, store, limit, build } = await openBuilder();
  await build('a');
  limit.bytes = await store.bytes();
  expect([await build('xy'), await build('ab'), await build('ab')]).toEqual(['xy', 'b', 'b']);
  expect([await build('x'), await build('x'), await build('a')]).toEqual(['x', '', 'a']);
  await store.makeRoom(1);
  expect(fs.readdirSync(`${folder}/builds`)).toEqual([]);
});
