import { posix } from 'node:path';

import { expect, it } from 'vitest';

import { MAX_BUNDLE_PARTS } from '#contract/jobs/process-fields.ts';
import { MIB } from '#contract/primitives.ts';
import { refOfParts } from '#runtime/files/file-set-parts.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { cutEntries } from '#contract/data/cut-tree.ts';
import { wholeFileSetOf } from '#sdk/client/pack/packed-object.ts';
import { byPath } from '#sdk/client/pack/walk-files.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { folderWith, packIn, sha256Of } from '#tests/support/packed-jobs.ts';

import CASES from './cut-cases.json' with { type: 'json' };

const fileOf = (path: string, size: number) => ({ path, size });
const cut = (files: ReturnType<typeof fileOf>[]) => cutEntries(files.toSorted(byPath)).map((part) => part.entries);
const sizeOf = (files: { size: number }[]) => files.reduce((sum, { size }) => sum + size, 0);

it('an edit, an addition or a deletion changes a few percent of a tree, in whatever order it was listed', () => {
  const random = seededRandom(1);
  const files = Array.from({ length: 2_000 }, (_, n) => fileOf(`d${n % 30}/f${n}`, Math.floor(random() * 300_000)));
  const before = cut(files);
  expect(before).toHaveLength(MAX_BUNDLE_PARTS);
  expect(cut(files.toReversed())).toEqual(before);
  const known = new Set(before.map((part) => JSON.stringify(part)));
  const shares = Array.from({ length: 30 }, (_, round) => {
    const n = Math.floor(random() * files.length);
    const path = files[n]?.path ?? '';
    const changed = [files.with(n, fileOf(path, 7)), [...files, fileOf(`${path}.new`, 7)], files.toSpliced(n, 1)][round % 3] ?? [];
    return sizeOf(cut(changed).flatMap((part) => (known.has(JSON.stringify(part)) ? [] : part))) / sizeOf(files);
  });
  expect(Math.max(...shares)).toBeLessThan(0.05);
  expect(shares.reduce((sum, share) => sum + share) / shares.length).toBeLessThan(0.02);
});

it('a renamed or moved folder keeps its parts', () => {
  const random = seededRandom(2);
  const inner = Array.from({ length: 1_000 }, (_, n) => fileOf(`s${n % 250}/f${n % 4}`, Math.floor(random() * 300_000)));
  const treeWith = (folder: string) =>
    ['b', 'x', folder].flatMap((top, n) => inner.map(({ path, size }) => fileOf(`${top}/${path}`, size + n)));
  const known = new Set(cut(treeWith('m')).map((part) => JSON.stringify(part)));
  for (const folder of ['a', 'n', 'z/deeper']) expect(cut(treeWith(folder)).filter((part) => !known.has(JSON.stringify(part)))).toEqual([]);
});

it.each(CASES)('cuts as the Python client does: $name', ({ sizes, links, parts, reference }) => {
  const files = Object.entries(sizes).map(([path, size]) => ({ path, size }));
  const linked = Object.entries(links).map(([path, file]) => ({ path, target: posix.relative(posix.dirname(path), file) }));
  const found = cutEntries([...files, ...linked].sort(byPath));
  expect(found.map(({ folder, entries }) => [folder, entries.length])).toEqual(parts);
  expect(refOfParts(found.map(({ folder }) => ({ sha256: 'ab', size: 1, folder: folder || undefined }))).sha256).toBe(reference);
});

it('separates a script from any number of large files, and keeps a small tree whole', () => {
  const script = fileOf('f500.py', 100);
  expect(cut([script, ...Array.from({ length: 1_000 }, (_, n) => fileOf(`f${n}`, 2e9))])).toContainEqual([script]);
  expect([0, 1].map((more) => cut([fileOf('a', MIB - 2_048 + more), fileOf('b', 0)]).length)).toEqual([1, 2]);
  expect(cut([])).toEqual([[]]);
});

it('equal trees in two folders give equal bundles, whose parts join to one file set', async () => {
  const files = { 'a.txt': 'one', 'a/large': 'x'.repeat(2 * MIB), 'a/none': '', b: 'two' };
  const [job, other] = [await packIn(await folderWith(files), { run: 'ls' }), await packIn(await folderWith(files), { run: 'ls' })];
  const [bundle = expect.unreachable()] = job.spec.bundles ?? [];
  expect([bundle.parts?.length, other.spec.bundles]).toEqual([4, job.spec.bundles]);
  const whole = await wholeFileSetOf(bundle, job.objects);
  expect(Buffer.concat(await Array.fromAsync(whole.open())).equals(fileSetOf(files))).toBe(true);
});

it('names parts as the reference says', () => {
  const parts = [1, 20].map((size) => ({ sha256: 'ab', size, ...(size > 1 && { folder: 'a/b' }) }));
  expect(refOfParts(parts)).toEqual({ sha256: sha256Of('corpgrid.parts.v1\nab 1\nab 20 "a/b"\n'), size: 21 });
});
