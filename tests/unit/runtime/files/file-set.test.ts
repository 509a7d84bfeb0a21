import { chmod, lstat, readdir, readlink, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';

import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { withMode } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, outputsProblem, readFileSet, sortEntries, rootOf } from '#runtime/files/file-set.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { describeFile, fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { comparePaths } from '#runtime/files/relative-path.ts';
import { entriesOf, fileSetOf, readFiles, uncheckedFileSet, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const file = (name: string) => ({ ...entriesOf({ a: 'x' })[0], path: name });
const link = (name: string, target: string) => ({ type: 'link', path: name, target });

it('has the encoding that votes and receipts depend on', () => {
  expect(fileSetOf({ b: '', a: 'x' }).toString()).toBe(
    'corpgrid.files.v1\n' +
      '[{"type":"file","path":"a","size":1,"sha256":"2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881","executable":false},' +
      '{"type":"file","path":"b","size":0,"sha256":"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855","executable":false}]\nx',
  );
});

it('lists only unusual modes, without setuid, and gives deleted paths apart from the entries', async () => {
  const empty = { type: 'file', size: 0, sha256: '0'.repeat(64), executable: false } as const;
  const listing = encodeListing([
    withMode({ ...empty, path: 'a' }, 0o104755),
    { type: 'deleted', path: 'a/x' },
    withMode({ type: 'folder', path: 'b' }, 0o42700),
    withMode({ ...empty, path: 'b/key' }, 0o100600),
    { type: 'link', path: 'c', target: 'b/key' },
  ]);
  const reader = await readFileSet([listing], (read) => read);
  expect(reader.deleted).toEqual(['a/x']);
  expect(reader.entries).toStrictEqual([
    { ...empty, path: 'a', executable: true },
    { type: 'folder', path: 'b', mode: 0o700 },
    { ...empty, path: 'b/key', mode: 0o600 },
    { type: 'link', path: 'c', target: 'b/key' },
  ]);
  expect(outputsProblem(reader, listing.length)).toBeNull();
});

it.each([
  ['control character', { type: 'deleted', path: 'a\u001b' }],
  ['backslash', link('a', '..\\b')],
  ['drive', link('a', 'C:/b')],
])('refuses as a result what a client cannot safely write: %s', async (message, entry) => {
  const set = uncheckedFileSet([entry]);
  expect(await readFileSet([set], (reader) => outputsProblem(reader, set.length))).toContain(message);
});

it('restores files, modes, empty folders and inner links, however the stream is cut', async () => {
  const [source, target] = [await temporaryFolder('source'), await temporaryFolder('target')];
  const files = { 'bin/run.sh': '#!/bin/sh\n', 'a b/line\nbreak': 'text', empty: '' };
  await writeFiles(source, files);
  await chmod(path.join(source, 'bin/run.sh'), 0o4755);
  const described = await Promise.all(Object.keys(files).map((name) => describeFile(path.join(source, name), name)));
  const entries = sortEntries([...described, { type: 'folder', path: 'out' }, { type: 'link', path: 'a b/run', target: '../bin/run.sh' }]);
  const bytes = await buffer(fileSetBytes(entries, (entry) => path.join(source, entry.path)));
  await extractFileSet(Readable.from(Array.from(bytes, (byte) => Uint8Array.of(byte))), target);
  expect(await readFiles(target)).toEqual(files);
  expect((await lstat(path.join(target, 'bin/run.sh'))).mode & 0o7100).toBe(0o100);
  expect(await readlink(path.join(target, 'a b/run'))).toBe('../bin/run.sh');
  expect(await readdir(path.join(target, 'out'))).toEqual([]);

  await writeFile(path.join(source, 'a b/line\nbreak'), 'tex!');
  await expect(buffer(fileSetBytes(entries, (entry) => path.join(source, entry.path)))).rejects.toThrow('changed while it was being read');
});

it.each([
  ['contains ".."', [file('../x')]],
  ['is absolute', [file('/etc/x')]],
  ['an empty or "." part', [file('a//b')]],
  ['repeated or out of order', [file('a'), file('a')]],
  ['below a file or a link', [link('a', '.'), file('a/b')]],
  ['link target is absolute', [link('a', '/etc/passwd')]],
  ['outside the folder', [link('a/b', '../../x')]],
  ['".." after a name', [link('a/b', '.'), link('c', 'a/b/../..')]],
  ['in a deleted folder', [{ type: 'deleted', path: 'a' }, file('a/b')]],
  ['only a result may', [{ type: 'deleted', path: 'a' }]],
  ['the usual one', [{ ...file('a'), mode: 0o644 }]],
  ['contradicts', [{ ...file('a'), mode: 0o700 }]],
  ['malformed', [{ ...file('a'), mode: 0o4644 }]],
  ['malformed', [{ type: 'device', path: 'null' }]],
  [
    'more than 100000 files and folders',
    Array.from({ length: 2_000 }, (_, n) => ({ type: 'folder', path: `${1e4 + n}${'/d'.repeat(60)}` })),
  ],
])('creates nothing from a listing that is refused: %s', async (message, entries) => {
  const target = await temporaryFolder('target');
  await expect(extractFileSet(Readable.from([uncheckedFileSet(entries, 'xx')]), target)).rejects.toThrow(message);
  expect(await readdir(target)).toEqual([]);
});

it('detects every changed, missing or added byte that does not give another valid set', async () => {
  const good = fileSetOf({ a: 'first', 'b/c': 'second' });
  const read = (bytes: Buffer) =>
    readFileSet([bytes], async (reader) => {
      for (const entry of reader.entries) if (entry.type === 'file') await buffer(reader.contents(entry));
      await reader.finish();
      return reader.entries.map((entry) => entry.path);
    });
  await fc.assert(
    fc.property(fc.nat(good.length - 1), fc.integer({ min: 1, max: 255 }), fc.nat(2), async (at, flip, how) => {
      const flipped = Buffer.from(good.map((byte, n) => (n === at ? byte ^ flip : byte)));
      const bad = [flipped, good.subarray(0, at), Buffer.concat([good, Buffer.of(flip)])][how] ?? flipped;
      const outcome = await read(bad).catch((error: unknown) => error);
      expect(outcome instanceof FileSetError || (Array.isArray(outcome) && outcome.join() !== 'a,b/c')).toBe(true);
    }),
  );
});

it('orders paths by their UTF-8 bytes', async () => {
  const text = fc.string({ unit: fc.constantFrom('a', '/', 'ü', '\uff5e', '😀', '😁') });
  await fc.assert(fc.property(text, text, (a, b) => Math.sign(comparePaths(a, b)) === Buffer.compare(Buffer.from(a), Buffer.from(b))));
});

it('does not take a private folder above an input for that input', () => {
  const folders = ['priv', 'priv/in'].map((path) => ({ type: 'folder', path, mode: 0o700 }) as const);
  const files = ['priv/in/a', 'priv/in/b'].map((path) => ({ type: 'link', path, target: 'c' }) as const);
  expect([0, 1, 2].map((count) => rootOf({ entries: [...folders, ...files.slice(0, count)] }))).toEqual([
    'priv/in',
    'priv/in/a',
    'priv/in',
  ]);
});
