import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { BundleCache } from '#agent/bundle/bundle-cache.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { MIB } from '#contract/primitives.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { type ListedFile, serveListed } from '#tests/support/listed-objects.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const FIRST = Buffer.from(seededBytes(12 * MIB, 1));
const SECOND = Buffer.concat([FIRST.subarray(0, 6 * MIB), Buffer.from('inserted'), FIRST.subarray(6 * MIB)]);

async function scene(maxBytes = 100 * MIB) {
  const root = await temporaryFolder('chunk-reuse');
  const folder = path.join(root, 'bundles');
  const open = () => new BundleCache({ folder, maxBytes, now: () => 1 });
  const read = ({ body }: ListedFile, transfer: Transfer) =>
    open().with([body], transfer, ([tree]) => readFile(path.join(tree?.folder ?? '', 'data')));
  return { root, folder, open, read };
}

const serveSet = (data: Buffer): Promise<ListedFile> => serveListed(fileSetOf({ a: 'small', data }));

it('fetches only the changed chunks of a bundle, also if the cache cannot hold both versions, and none from another tenant’s', async () => {
  const { folder, read } = await scene(13 * MIB);
  const [first, second] = [await serveSet(FIRST), await serveSet(SECOND)];
  await read(first, first.transfer());
  expect((await read(second, second.transfer())).equals(SECOND)).toBe(true);
  expect(second.server.sent).toBeLessThan(4 * MIB);
  expect(await readdir(folder)).toEqual([`${second.body.sha256}-${second.body.size}`]);

  expect((await read(first, first.transfer({ tenant: 'other' }))).equals(FIRST)).toBe(true);
  expect(first.server.sent).toBe(2 * first.body.size);
});

it('continues an interrupted bundle after a restart, and repairs a damaged one chunk by chunk', async () => {
  const { folder, read } = await scene();
  const set = await serveSet(FIRST);
  const data = path.join(folder, `${set.body.sha256}-${set.body.size}`, 'files', 'data');
  const stop = new AbortController();
  set.server.holdAfter = 10 * MIB;
  const interrupted = read(set, set.transfer({ signal: stop.signal })).catch(() => 'stopped');
  await waitUntil('most of it is written', async () => ((await stat(data).catch(() => null))?.size ?? 0) > 7 * MIB);
  stop.abort();
  expect(await interrupted).toBe('stopped');
  set.server.holdAfter = undefined;
  expect((await read(set, set.transfer())).equals(FIRST)).toBe(true);
  const resumed = set.server.sent;
  expect(resumed).toBeLessThan(6 * MIB);
  expect(await readdir(folder)).toHaveLength(1);

  await writeFile(data, Buffer.from(FIRST).fill(0, 5 * MIB, 5 * MIB + 10));
  expect((await read(set, set.transfer())).equals(FIRST)).toBe(true);
  expect(set.server.sent - resumed).toBeLessThan(3 * MIB);
});

it('gives a shard its own large file without a second hard link, and keeps its chunks', async () => {
  const { root, open } = await scene();
  const served = [await serveListed(FIRST), await serveListed(SECOND)];
  for (const [n, file] of served.entries()) {
    const [cache, folder] = [open(), path.join(root, `attempt-${n}`)];
    await mkdir(folder);
    await cache.withFile({ folder, name: 'clip', mode: 0o644 }, file.body, file.transfer(), async (place) => {
      for (const entry of n === 0 ? await cache.entries() : []) await entry.evict();
      expect(await stat(path.join(place, 'clip'))).toMatchObject({ nlink: 1, size: file.body.size });
    });
  }
  expect(served[1]?.server.sent).toBeLessThan(3 * MIB);
});

it('keeps the chunks of a shard’s own input after its attempt, under the name that an erasure looks for', async () => {
  const { root, folder, open } = await scene();
  const [first, second, cache] = [await serveListed(FIRST), await serveListed(SECOND), open()];
  const input = path.join(root, 'input');
  await cache.download(input, first.body, first.transfer());
  await rm(input);
  await cache.download(input, second.body, second.transfer());
  expect((await readFile(input)).equals(SECOND)).toBe(true);
  expect(second.server.sent).toBeLessThan(3 * MIB);
  const entries = await open().entries();
  expect(entries.map(({ name = '' }) => name).sort()).toEqual([first, second].map(({ body }) => `${body.sha256}-${body.size}`).sort());
  for (const entry of entries) await entry.evict();
  expect(await readdir(folder)).toEqual([]);
});

it('downloads the whole object if its list is damaged, and keeps nothing of an object that the store has damaged', async () => {
  const { root, folder, open } = await scene();
  const file = await serveListed(FIRST);
  const transfer = file.transfer();
  transfer.work?.chunkLists?.[0]?.list.bytes?.fill(0, 30, 40);
  await open().download(path.join(root, 'whole'), file.body, transfer);
  expect((await readFile(path.join(root, 'whole'))).equals(FIRST)).toBe(true);

  const damaged = await serveListed(SECOND);
  damaged.server.spoil = (bytes) => Buffer.from(bytes).fill(0, 0, 10);
  await expect(open().download(path.join(root, 'damaged'), damaged.body, damaged.transfer())).rejects.toMatchObject({
    failure: { code: 'damaged-object', object: damaged.body.sha256 },
  });
  expect(await readdir(folder)).toEqual([]);
});
