import { symlinkSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { ExcludedPaths } from '#sdk/client/capture/excluded-paths.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';

it.each([
  ['../*', '/home/ana/other/a.json', true],
  ['../*', '/usr/bin/env', false],
  ['../**/*.json', '/usr/lib/a.json', false],
  ['*.json', '/usr/lib/a.json', false],
  ['*.db', '/home/ana/store/a.db', true],
  ['*.db', '/home/ana/store/secondary/a.db', true],
  ['lib', '/scratch/ana/.local/lib/a.so', false],
  ['private', '/mnt/lab/private/a', true],
  ['/private', '/home/ana/private/a', false],
  ['ana', '/home/ana/store/a.db', false],
  ['tests', '/home/ana/env/lib/python3.15/site-packages/numpy/tests/a.py', false],
  ['lib', '/home/ana/.local/lib/a.so', false],
  ['*.db', '/opt/data/share/a.db', true],
  ['bin', '/opt/tool/1.2/bin/tool', false],
  ['**/private/**', '/mnt/lab/private/a', true],
  ['*.db', '/library/a.db', true],
  ['*.db', '/var/lib/app/a.db', true],
  ['*.db', '/usr/local/data/a.db', true],
  ['*.db', '/mnt/lab/.store/a.db', true],
  ['*.db', '/home/ana/.local/share/app/a.db', true],
  ['*.db', '/opt/data/a.db', true],
  ['*.db', '/var/www/a.db', true],
  ['*.db', '/home/ana/mamba/a.db', true],
])('the pattern %s and the path %s', (pattern, location, expected) => {
  expect(new ExcludedPaths('/home/ana/project', [pattern]).has(location)).toBe(expected);
});

it('a name hides nothing in a conda environment', async () => {
  const folder = await folderWith({ 'env/conda-meta/history': '', 'env/ssl/a.pem': '', 'keys/a.pem': '' });
  const excluded = new ExcludedPaths('/home/ana/project', ['*.pem']);
  expect(['env/ssl/a.pem', 'keys/a.pem'].map((name) => excluded.has(path.join(folder, name)))).toEqual([false, true]);
});

it('applies behind a link into a system folder, but an excluded link does not hide that folder', async () => {
  const folder = await folderWith({ a: '' });
  symlinkSync('/usr/share', path.join(folder, 'data'));
  const has = (pattern: string) => new ExcludedPaths(folder, [pattern]).has('/usr/share/private');
  expect([has('data/private'), has('data')]).toEqual([true, false]);
});

it('applies behind any number of links, also if they form a cycle', async () => {
  const folders = await Promise.all(Array.from({ length: 8 }, () => folderWith({ private: '', open: '' })));
  for (const [n, folder] of folders.entries()) symlinkSync(folders[n + 1] ?? folders[1] ?? '', path.join(folder, 'next'));
  const excluded = new ExcludedPaths(folders[0] ?? '', [`${'next/'.repeat(7)}private`]);
  excluded.addLinksTo(path.join(folders[7] ?? '', 'next'));
  expect(['private', 'open'].map((name) => excluded.has(path.join(folders[7] ?? '', name)))).toEqual([true, false]);
});
