import { readdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { BundleCache } from '#agent/bundle/bundle-cache.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { type Files, fileSetOf, readFiles } from '#tests/support/file-sets.ts';
import { scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const BUNDLES = { a: { 'a/file': 'first' }, b: { 'b/file': 'other' }, c: { 'c/file': 'third' } };
type Name = keyof typeof BUNDLES;
const SIZE = fileSetOf(BUNDLES.a).length;

async function scene() {
  const { url, calls } = await scriptedHttp(
    Object.fromEntries(Object.entries(BUNDLES).map(([name, files]) => [`/${name}`, (response) => void response.end(fileSetOf(files))])),
  );
  const folder = await temporaryFolder('bundles');
  const transfer = (signal = new AbortController().signal): Transfer => ({
    gridUrl: url,
    signal,
    after: () => ({ cancel() {} }),
    random: () => 0,
  });
  const body = (name: Name, at: Name = name) => ({
    sha256: sha256Hex(fileSetOf(BUNDLES[name])),
    size: SIZE,
    get: { method: 'GET' as const, url: `/${at}`, headers: {} },
  });
  let now = 0;
  const open = (maxBytes = 1e6) => new BundleCache({ folder, maxBytes, now: () => (now += 100_000) });
  const read = (cache: BundleCache, name: Name, signal?: AbortSignal): Promise<Files> =>
    cache.with([body(name)], transfer(signal), ([tree]) => readFiles(tree?.folder ?? ''));
  return { folder, open, read, body, transfer, downloads: () => calls.map((call) => call.path.slice(1)).join('') };
}

it('downloads a bundle once for concurrent attempts and across restarts, and again when its files were damaged', async () => {
  const { open, read, body, transfer, downloads } = await scene();
  const cache = open();
  expect(await Promise.all([read(cache, 'a'), read(cache, 'a')])).toEqual([BUNDLES.a, BUNDLES.a]);
  await open().with([body('a')], transfer(), ([tree]) => writeFile(path.join(tree?.folder ?? '', 'a/file'), 'wrong'));
  expect(downloads()).toBe('a');
  expect(await read(open(), 'a')).toEqual(BUNDLES.a);
  expect(downloads()).toBe('aa');
});

it('does not accept an added file after a restart', async () => {
  const { open, read, body, transfer } = await scene();
  await open().with([body('a')], transfer(), ([tree]) => writeFile(path.join(tree?.folder ?? '', 'a/file.bak'), 'stray'));
  expect(await read(open(), 'a')).toEqual(BUNDLES.a);
});

it('evicts the least recently used bundle that no attempt holds', async () => {
  const { open, read, body, transfer, downloads, folder } = await scene();
  const cache = open(2 * SIZE);
  await cache.with([body('a')], transfer(), async () => {
    for (const name of ['b', 'c'] as const) await read(cache, name);
  });
  for (const name of ['a', 'c', 'b'] as const) expect(await read(cache, name)).toEqual(BUNDLES[name]);
  expect(downloads()).toBe('abcb');
  expect(await readdir(folder)).toHaveLength(2);
});

it('keeps nothing of other bytes, and lets an attempt continue when the one that was downloading is stopped', async () => {
  const { open, read, body, transfer, folder } = await scene();
  const cache = open();
  await expect(cache.with([body('a', 'b')], transfer(), async () => {})).rejects.toThrow('other bytes than promised');
  expect(await readdir(folder)).toEqual([]);
  const outcomes = await Promise.allSettled([read(cache, 'a', AbortSignal.abort()), read(cache, 'a')]);
  expect(outcomes).toMatchObject([{ status: 'rejected' }, { value: BUNDLES.a }]);
});

it('keeps the weights of model servers beyond its size, also after a restart, until the machine needs the space', async () => {
  const { open, read, body, transfer, downloads } = await scene();
  const serve = (cache: BundleCache, name: Name) => cache.with([{ ...body(name), isOfServer: true }], transfer(), async () => {});
  const first = open(SIZE / 2);
  for (const name of ['a', 'b'] as const) await serve(first, name);
  const cache = open(SIZE / 2);
  await read(cache, 'c');
  for (const name of ['a', 'b'] as const) await serve(cache, name);
  expect(downloads()).toBe('abc');
  for (const entry of await cache.entries()) await entry.evict();
  expect(await cache.bytes()).toBe(0);
});
