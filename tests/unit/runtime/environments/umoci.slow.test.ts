import { execFileSync, spawnSync } from 'node:child_process';
import { linkSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { zstdCompressSync } from 'node:zlib';

import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { GENERATED_ETC } from '#agent/sandbox/process-tree.ts';
import { openManifest, readHead } from '#runtime/environments/archive.ts';
import { packImage } from '#runtime/environments/pack-image.ts';
import { archiveOf, describeTree, PLATFORM, type TarEntry, tarOf, writeOciLayout, writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const PACK_MAIN = path.resolve(import.meta.dirname, '../../../../runtime/environments/pack.main.ts');

/** Builds an image of these tar archives with umoci, in `parent/NAME`. Returns the tree that umoci unpacks, or null if it refuses. */
function withUmoci(parent: string, name: string, layers: readonly Buffer[]): Record<string, string> | null {
  const umoci = (...args: string[]): Buffer => execFileSync('umoci', args, { cwd: parent, stdio: 'pipe' });
  umoci('init', '--layout', name);
  umoci('new', '--image', `${name}:test`);
  for (const layer of layers) {
    writeFileSync(path.join(parent, 'layer.tar'), layer);
    umoci('raw', 'add-layer', '--image', `${name}:test`, 'layer.tar');
  }
  const { status } = spawnSync('umoci', ['raw', 'unpack', '--rootless', '--image', `${name}:test`, `${name}-tree`], { cwd: parent });
  return status === 0 ? describeTree(path.join(parent, `${name}-tree`)) : null;
}

it('an image from GNU tar and umoci is installed as the tree that umoci unpacks', { timeout: 120_000 }, async () => {
  const parent = await temporaryFolder('umoci');
  const long = `app/${'näme-'.repeat(40)}`;
  const tar = (format: string, folder: string, ...names: string[]): Buffer =>
    execFileSync('tar', [`--format=${format}`, '--sort=name', '-C', folder, '-c', ...names], { maxBuffer: 2 ** 30 });
  const [second, third] = [path.join(parent, 'second'), path.join(parent, 'third')];
  writeTree(second, {
    'app/gone/a': 'a',
    'app/opaque/old': '',
    'app/first': 'one',
    'app/real': null,
    'app/link': '-> /app/real',
    [long]: '#!',
  });
  writeTree(second, { 'app/far': `-> /${long}` });
  linkSync(path.join(second, 'app/first'), path.join(second, 'app/twin'));
  linkSync(path.join(second, long), path.join(second, `${long}2`));
  writeTree(third, {
    'app/.wh.gone': '',
    'app/opaque/.wh..wh..opq': '',
    'app/opaque/-new': 'new',
    'app/first': 'two',
    [`${long}3`]: 'pax',
  });
  writeTree(third, { 'usr/share/perl/.wh..wh..opq': '', 'usr/share/perl/only': '' });
  const layers = [
    tar('gnu', '/', 'usr/bin/perl', 'usr/share/perl', 'usr/share/common-licenses'),
    tar('gnu', second, '.'),
    tar('posix', third, '.'),
    tarOf([{ path: 'app/link/through', text: 'ok' }]),
  ];
  const expected = withUmoci(parent, 'image', layers);
  expect(expected).toMatchObject({
    'app/real/through': expect.any(String) as string,
    'usr/bin/perl': expect.stringMatching(/ x$/) as string,
  });

  const output = path.join(parent, 'archive');
  const input = JSON.stringify({ ociLayout: path.join(parent, 'image'), platform: PLATFORM, output });
  const { id } = JSON.parse(execFileSync(process.execPath, [PACK_MAIN], { input, encoding: 'utf8' })) as { id: string };
  const cache = new EnvironmentCache({ folder: path.join(parent, 'cache'), maxBytes: 2 ** 30, now: () => 0 });
  const installed = await cache.with({ tenant: 't', id, archive: archiveOf(readFileSync(output), id) }, async ({ folder }) =>
    describeTree(folder),
  );
  for (const name of ['etc', ...GENERATED_ETC.map((each) => `etc/${each}`)]) delete installed[name];
  expect(installed).toEqual(expected);

  const zstdLayout = writeOciLayout(parent, { layers: layers.map((layer) => zstdCompressSync(layer)) });
  expect(await packImage({ ociLayout: zstdLayout, platform: PLATFORM, output })).toMatchObject({ id });
});

it('random layers add up to the tree that umoci unpacks', { timeout: 300_000 }, async () => {
  const parent = await temporaryFolder('umoci');
  const name = fc.constantFrom('a', 'b', 'c');
  const leaf = fc.oneof(
    fc.record({ text: fc.string({ maxLength: 3 }), mode: fc.constantFrom(0o644, 0o755) }),
    fc.record({ type: fc.constant('SymbolicLink' as const), linkpath: fc.constantFrom('a', '/b', '../c') }),
  );
  /** As image builders write a layer: each path once, and a folder before its contents. */
  const folderAt = (prefix: string, depth: number): fc.Arbitrary<TarEntry[]> =>
    fc
      .uniqueArray(name, { maxLength: 3 })
      .chain((names) =>
        fc.tuple(
          fc.constantFrom<TarEntry[]>([], [], [], [{ path: `${prefix}.wh..wh..opq` }]),
          ...names.map((each) =>
            fc.oneof(
              leaf.map((fields): TarEntry[] => [{ path: `${prefix}${each}`, ...fields }]),
              fc.constant<TarEntry[]>([{ path: `${prefix}.wh.${each}` }]),
              (depth === 0 ? fc.constant([]) : folderAt(`${prefix}${each}/`, depth - 1)).map((inner): TarEntry[] => [
                { path: `${prefix}${each}/`, type: 'Directory' },
                ...inner,
              ]),
            ),
          ),
        ),
      )
      .map((parts) => parts.flat());
  let images = 0;
  const property = fc.property(fc.array(folderAt('', 2), { minLength: 3, maxLength: 4 }), async (entries) => {
    const [image, output] = [`image-${(images += 1)}`, path.join(parent, 'archive')];
    const expected = withUmoci(parent, image, entries.map(tarOf));
    const { id } = await packImage({ ociLayout: path.join(parent, image), platform: PLATFORM, output });
    const flattened = openManifest(await readHead(archiveOf(readFileSync(output), id)), id).entries.map((entry) => {
      if (entry.type === 'file') return [entry.path, `${entry.sha256}${entry.executable ? ' x' : ''}`];
      return [entry.path, entry.type === 'link' ? `-> ${entry.target}` : 'folder'];
    });
    expect(Object.fromEntries(flattened)).toEqual(expected);
  });
  await fc.assert(property, { numRuns: 40, endOnFailure: true });
});
