import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import path from 'node:path';

import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';

import { MIB } from '#contract/primitives.ts';
import { takeScanCacheMessages } from '#runtime/files/scan-cache.ts';
import { clientCache } from '#runtime/programs/locations.js';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { writeTree } from '#tests/support/environments.ts';
import { bytesOf, folderWith, packIn } from '#tests/support/packed-jobs.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

// A pack in the past makes its entry the least recently used, which other test processes would evict from a shared cache.
vi.mock('#runtime/programs/locations.js', async (original) => {
  const folder = (await import('node:fs')).mkdtempSync(`${(await import('node:os')).tmpdir()}/corpgrid-scans-`);
  return { ...(await original<object>()), clientCache: (name: string) => `${folder}/${name}` };
});
afterAll(() => fs.rmSync(clientCache(''), { recursive: true }));

const FILES = { 'data/a/large': seededBytes(5 * MIB), 'data/a/small': 'one', 'data/b/other': 'two' };
const RUN = { run: ['true'], workdir: false };

/** Packs as if it were `laterMs` from now, and returns the job with the files below data/ that were opened. */
async function pack(folder: string, job: object, laterMs: number): Promise<PackedJob & { opened: string[] }> {
  const spies = [vi.spyOn(fs, 'openSync'), vi.spyOn(fs.promises, 'open')];
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + laterMs });
  try {
    const packed = await packIn(folder, { ...RUN, ...job });
    const names = spies.flatMap((spy) => spy.mock.calls.map(([name]) => String(name)));
    return { ...packed, opened: names.filter((name) => name.includes(`${path.sep}data${path.sep}`)) };
  } finally {
    vi.useRealTimers();
    for (const spy of spies) spy.mockRestore();
  }
}

const IS_LINUX = process.platform === 'linux';

/** /tmp may be a tmpfs. */
function folderIn(parent: string, others = 0): string {
  const folder = fs.mkdtempSync(`${parent}/corpgrid-scan-`);
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  writeTree(folder, { ...FILES, ...Object.fromEntries(Array.from({ length: others }, (_, n) => [`data/a/${n}`, 'x'])) });
  return folder;
}

it('on macOS, says when it relies on the times of files', async () => {
  const [small, large] = [folderIn('/var/tmp'), folderIn('/var/tmp', 2_000)];
  const spy = vi.spyOn(process, 'platform', 'get').mockReturnValue('darwin');
  onTestFinished(() => spy.mockRestore());
  for (const folder of [small, small, large]) expect((await pack(folder, { inputs: ['data'] }, 5_000)).opened).not.toEqual([]);
  expect(takeScanCacheMessages()).toEqual([]);
  await pack(large, { inputs: ['data'] }, 5_000);
  expect(takeScanCacheMessages()).toEqual([expect.stringMatching(/^note: .* memory map/)]);
});

it.runIf(IS_LINUX).each([
  ['/var/tmp', 0],
  ['/var/tmp', 20],
  ['/dev/shm', 0],
])('notices a write through an open mapping in %s, behind %i other new files', async (parent, others) => {
  const folder = folderIn(parent, others);
  const script =
    'import mmap, os, sys\nm = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0)\nfor _ in sys.stdin: m[0] ^= 1; print(flush=True)';
  const writer = spawn('python3', ['-c', script, `${folder}/data/a/large`]);
  onTestFinished(() => void writer.kill());
  async function afterWrite() {
    writer.stdin.write('\n');
    await once(writer.stdout, 'data');
    return (await pack(folder, { inputs: ['data'] }, 5_000)).spec.bundles;
  }
  expect(await afterWrite()).not.toEqual(await afterWrite());
});

describe.runIf(IS_LINUX).each([
  ['an input', { inputs: ['data'] }],
  ['the files of shards', { shards: { each: 'data/*/*' } }],
  ['the folders of shards', { shards: { each: 'data/*/' } }],
])('packing %s again', (_name, job) => {
  it('opens no unchanged file, and gives the same objects, whole and in ranges', async () => {
    const folder = folderIn('/var/tmp');
    const [first, second] = [await pack(folder, job, 5_000), await pack(folder, job, 5_000)];
    expect([first.opened.length > 0, second.opened]).toEqual([true, []]);
    expect(second.spec).toEqual(first.spec);
    // The input of one shard is cut only if its link is slow.
    expect(first.objects.filter(({ list }) => list !== undefined)).toHaveLength('inputs' in job ? 1 : 0);
    for (const { ref, read } of second.objects) {
      const bytes = await bytesOf(second, ref);
      expect(Buffer.concat(await Array.fromAsync(read(1, ref.size - 1))).equals(bytes.subarray(1, -1))).toBe(true);
    }
  });

  it('does not open a large file after an edit, an addition or a deletion elsewhere', async () => {
    const folder = folderIn('/var/tmp');
    const at = (name: string): string => path.join(folder, 'data/b', name);
    await pack(folder, job, 5_000);
    for (const change of [
      () => fs.writeFileSync(at('other'), 'TWO!'),
      () => fs.writeFileSync(at('new'), '3'),
      () => fs.rmSync(at('other')),
    ]) {
      change();
      const changed = await pack(folder, job, 5_000);
      expect(changed.opened.filter((name) => name.endsWith('large'))).toEqual([]);
      expect(changed.spec).toEqual((await pack(folder, job, -1_000_000)).spec);
    }
  });

  it('reads a file that was rewritten with its size and its mtime', async () => {
    const folder = folderIn('/var/tmp');
    const file = path.join(folder, 'data/a/small');
    fs.utimesSync(file, 1, 1);
    const first = await pack(folder, job, 5_000);
    fs.writeFileSync(file, 'ONE');
    fs.utimesSync(file, 1, 1);
    const second = await pack(folder, job, 5_000);
    expect(second.spec).not.toEqual(first.spec);
    for (const { ref } of second.objects) await bytesOf(second, ref);
  });

  it('reads files that were written just before the last scan', async () => {
    const folder = folderIn('/var/tmp');
    await pack(folder, job, -1_000_000);
    expect((await pack(folder, job, 5_000)).opened).not.toEqual([]);
  });
});

it('a settled file that changes between the two reads of its tree is refused', async () => {
  const folder = folderIn('/var/tmp');
  const { openSync } = fs;
  let reads = 0;
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 5_000 });
  const spy = vi.spyOn(fs, 'openSync').mockImplementation((name, ...rest) => {
    if (String(name).endsWith('small') && (reads += 1) === 2) fs.writeFileSync(path.join(folder, 'data/a/small'), 'ONE');
    return openSync(name, ...rest);
  });
  onTestFinished(() => {
    vi.useRealTimers();
    spy.mockRestore();
  });
  await expect(packIn(folder, { ...RUN, inputs: ['data'] })).rejects.toMatchObject({ code: 'CONFLICT' });
});

it.each([{ inputs: ['data'] }, { shards: { each: 'data/*/*' } }])(
  'a folder that was swapped while it was read is read again: %j',
  async (job) => {
    const folder = await folderWith({ ...FILES, 'next/other': 'TWO' });
    const at = (name: string): string => path.join(folder, name);
    for (const name of ['data/b/other', 'next/other']) fs.utimesSync(at(name), 1, 1);
    function swap(): void {
      fs.renameSync(at('data/b'), at('aside'));
      fs.renameSync(at('next'), at('data/b'));
      fs.renameSync(at('aside'), at('next'));
    }
    const { lstatSync } = fs;
    // The swap follows the listing of the last file.
    const spy = vi.spyOn(fs, 'lstatSync').mockImplementation((name, options) => {
      const stats = lstatSync(name, options);
      if (!String(name).endsWith('other')) return stats;
      spy.mockRestore();
      swap();
      return stats;
    });
    onTestFinished(() => spy.mockRestore());
    await pack(folder, job, 5_000);
    swap();
    expect(fs.readFileSync(at('data/b/other'), 'utf8')).toBe('two');
    expect((await pack(folder, job, 5_000)).opened).not.toEqual([]);
  },
);
