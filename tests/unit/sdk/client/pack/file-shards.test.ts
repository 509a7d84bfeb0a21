import { execFileSync } from 'node:child_process';
import { chmodSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { PackedJob } from '#sdk/client/pack-job.ts';
import { planPacks } from '#sdk/client/pack/file-shards.ts';
import { downloadFiles } from '#tests/support/downloaded-results.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { folderWith, packIn, refusalOf, rowsOf, tableOf } from '#tests/support/packed-jobs.ts';

const KIB = 1024;
const each = (patterns: string | string[]): object => ({ run: 'cat {file}', workdir: false, shards: { each: patterns } });

async function inputsOf(job: PackedJob): Promise<[string | undefined, string][]> {
  return (await rowsOf(job)).map((row) => [row.path, row.input]);
}

describe('one shard for each file', () => {
  const files = { 'in/b c.txt': 'b', 'in/a.txt': 'a', 'in/empty.txt': '', 'in/sub/z.txt': 'z', 'in/notes.md': 'n' };
  const misses = { 'in/.hidden.txt': 'h', 'in/UPPER.TXT': 'u', 'in/.cache/c.txt': 'c' };
  const leftOut = (prefix: string): object[] => [
    { path: `${prefix}.cache/`, reason: 'is hidden' },
    { path: `${prefix}.hidden.txt`, reason: 'is hidden' },
    { path: `${prefix}UPPER.TXT`, reason: 'matches the pattern only in another letter case' },
  ];
  const inputs = (prefix: string): string[][] => [
    [`${prefix}a.txt`, 'a'],
    [`${prefix}b c.txt`, 'b'],
    [`${prefix}empty.txt`, ''],
    [`${prefix}sub/z.txt`, 'z'],
  ];
  const inRoot = { files: { root: './in', include: ['**/*.txt'], each: true } };

  it.each([{ each: './in/**/*.txt' }, inRoot])(
    'places it at its relative path for a command, and reports near misses: %j',
    async (shards) => {
      const job = await packIn(await folderWith({ ...files, ...misses }), { run: 'cat {file}', workdir: false, watch: false, shards });
      expect(tableOf(job)).toMatchObject({ placeFiles: true, packs: [{ size: 3 }] });
      expect(await inputsOf(job)).toEqual(inputs('in/'));
      expect(job).toMatchObject({ leftOut: leftOut('in/'), files: 4, bytes: 3, warnings: [] });
    },
  );

  it('stays standard input for a module', async () => {
    const job = await packIn(await folderWith({ ...files, ...misses, 'a.wasm': buildModule() }), { module: 'a.wasm', shards: inRoot });
    expect([tableOf(job).placeFiles, job.spec.bundles]).toEqual([undefined, undefined]);
    expect(await inputsOf(job)).toEqual(inputs(''));
    expect(job.leftOut).toEqual(leftOut(''));
  });

  it('takes alternatives across folders in `files`, and refuses unsupported syntax', async () => {
    const folder = await folderWith({ 'a/1.txt': '1', 'a/3.txt': '3', 'b/c/2.md': '2', 'a.wasm': buildModule() });
    const shards = { files: { root: '.', include: ['{a,b/c}/[1-2].{txt,md}'], each: true } };
    expect((await inputsOf(await packIn(folder, { module: 'a.wasm', shards }))).flat()).toEqual(['a/1.txt', '1', 'b/c/2.md', '2']);
    const refused = packIn(folder, { module: 'a.wasm', shards: { files: { root: '.', exclude: ['a/{1..2}.txt'] } } });
    expect(await refusalOf(refused)).toMatchObject({ code: 'BAD_SPEC', path: 'shards.files', message: expect.stringContaining('{1..2}') });
  });

  it('takes a file once, takes an existing name literally, and does not report what another pattern takes', async () => {
    const folder = await folderWith({ 'take [1].mov': '1', 'B.MOV': '2', 'cut [a]/c.mov': '3' });
    const job = await packIn(folder, each(['*.mov', '*.MOV', 'take [1].mov', 'cut [a]/*']));
    expect((await inputsOf(job)).map(([name]) => name)).toEqual(['B.MOV', 'cut [a]/c.mov', 'take [1].mov']);
    expect(job.leftOut).toEqual([]);
  });

  it('places files from outside below the name of their folder, and refuses two at one place', async () => {
    const folder = await folderWith({ 'job/': '', 'x/clips/a': 'x', 'y/clips/a': 'y' });
    const pack = (patterns: string[]): Promise<PackedJob> => packIn(path.join(folder, 'job'), each(patterns));
    expect(await inputsOf(await pack([`${folder}/x/clips/*`]))).toEqual([['clips/a', 'x']]);
    expect((await refusalOf(pack(['../x/clips/*', '../y/clips/*']))).message).toContain('would both be clips/a');
  });

  it('follows links to files, keeps the executable bit, and skips folders and earlier results', async () => {
    const folder = await folderWith({ 'in/run': 'r', 'in/sub/a': 'a', target: 't' });
    await downloadFiles(path.join(folder, 'results'), { old: 'o' });
    chmodSync(path.join(folder, 'in/run'), 0o755);
    symlinkSync('../target', path.join(folder, 'in/link'));
    symlinkSync('..', path.join(folder, 'in/loop'));
    const job = await packIn(folder, each('*/*'));
    expect(await rowsOf(job)).toMatchObject([
      { path: 'in/link', input: 't' },
      { path: 'in/run', executable: true },
    ]);
    expect(job.leftOut.map((entry) => `${entry.path} ${entry.reason}`)).toEqual([
      'in/loop is a symbolic link',
      'in/sub/ is a folder',
      'results/ was written by a download',
    ]);
  });

  it.each(['d/**/*.txt', '**/*.txt', 'd/**/s/*.txt', 'd/*/**/*.txt', '*/*/*/*.txt', 'd/{l,r/l}/*.txt', '*/l/**', './**/*.txt'])(
    'enters the links that bash enters for %s',
    async (pattern) => {
      const folder = await folderWith({ 'o/a.txt': 'a', 'o/s/b.txt': 'b', 'o/s/t/c.txt': 'c', 'd/r/x.txt': 'x' });
      for (const [name, target] of Object.entries({ 'd/l': '../o', 'd/r/l': '../../o', 'd/self': '.' }))
        symlinkSync(target, path.join(folder, name));
      const script = `for name in ${pattern}; do test -d $name || echo \${name#./}; done`;
      const expected = execFileSync('bash', ['-O', 'globstar', '-c', script], { cwd: folder, encoding: 'utf8' }).trim().split('\n');
      expect((await rowsOf(await packIn(folder, each(pattern)))).map((row) => row.path)).toEqual(expected.sort());
    },
  );

  it.each([
    ['/dev/null', 'the match in/b is not a regular file'],
    ['b', 'the match in/b cannot be read (ELOOP)'],
  ])('refuses a match that links to %s, until it is excluded', async (target, message) => {
    const folder = await folderWith({ 'in/a': 'a' });
    symlinkSync(target, path.join(folder, 'in/b'));
    await expect(packIn(folder, each('in/*'))).rejects.toThrow(message);
    expect(await inputsOf(await packIn(folder, { ...each('in/*'), exclude: ['in/b'] }))).toEqual([['in/a', 'a']]);
  });

  it.each(['latest/private', './latest/pr*'])('leaves out what %s names through a link of the project', async (pattern) => {
    const folder = await folderWith({ 'store/v2/private': 'private', 'store/v2/open': 'open' });
    symlinkSync('store/v2', path.join(folder, 'latest'));
    expect(await inputsOf(await packIn(folder, { ...each('store/v2/*'), exclude: [pattern] }))).toEqual([['store/v2/open', 'open']]);
  });

  it.each(['data/private', 'private', 'data'])('sends nothing of the excluded %s behind a linked folder', async (pattern) => {
    const folder = await folderWith({ 'sel/a': 'a' });
    symlinkSync(await folderWith({ 'private/x': 'private' }), path.join(folder, 'data'));
    symlinkSync('../data/private/x', path.join(folder, 'sel/x'));
    await expect(packIn(folder, { ...each('sel/*'), exclude: [pattern] })).rejects.toThrow('sel/x leads through a link to data/private/x');
  });

  it.each([
    { run: 'true', shards: { files: { root: 'all', include: ['*'] } } },
    each('in/*'),
    each('in/'),
    each('all/*'),
    { run: 'true', inputs: ['in/b'] },
    { run: 'true', inputs: ['all'] },
  ])('sends no excluded file through a link with %j', async (job) => {
    const folder = await folderWith({ 'in/a': 'a', 'raw/patients': 'private' });
    symlinkSync('../raw/patients', path.join(folder, 'in/b'));
    symlinkSync('raw', path.join(folder, 'all'));
    await expect(packIn(folder, { ...job, exclude: ['raw'] })).rejects.toThrow(/leads through a link to raw.*, which is excluded/);
  });

  it.each([
    ['in/*.mov', 'no file matches in/*.mov (in/A.MOV matches the pattern only in another letter case)'],
    ['gone/*', 'no file matches gone/*'],
    ['in', 'in is not a regular file'],
  ])('refuses the pattern %s', async (pattern, message) => {
    expect(await refusalOf(packIn(await folderWith({ 'in/A.MOV': '' }), each(pattern)))).toMatchObject({ path: 'shards.each', message });
  });

  it('notices a file that changes before it is sent', async () => {
    const folder = await folderWith({ a: 'before' });
    const job = await packIn(folder, each('a'));
    writeFileSync(path.join(folder, 'a'), 'afterwards');
    expect(await refusalOf(rowsOf(job))).toMatchObject({ code: 'CONFLICT', message: 'a changed while it was packed' });
  });
});

describe('packs', () => {
  it('hold small files end to end, and a large file alone', async () => {
    const contents = { a: 'a'.repeat(100), b: 'b'.repeat(600 * KIB), c: 'c'.repeat(200 * KIB) };
    const job = await packIn(await folderWith(contents), each('*'));
    expect(tableOf(job).packs.map(({ size }) => size)).toEqual([100 + 200 * KIB, 600 * KIB]);
    expect(await inputsOf(job)).toEqual(Object.entries(contents));
  });

  it('stay the same but for those around a file that grows', () => {
    const files = Array.from({ length: 2_000 }, (_, n) => ({
      path: `${n}`,
      location: '',
      size: 100 * KIB,
      modifiedMs: 0,
      executable: false,
    }));
    const names = (packs: ReturnType<typeof planPacks>): string[] => packs.map((pack) => JSON.stringify(pack));
    const before = new Set(names(planPacks(files)));
    const after = names(planPacks(files.map((file, n) => (n === 3 ? { ...file, size: 250 * KIB } : file))));
    expect(after.length).toBeGreaterThan(50);
    expect(after.filter((name) => !before.has(name))).toHaveLength(1);
    const moved = planPacks(files.map((file) => ({ ...file, path: `2026/${file.path}` })));
    expect(moved.map((pack) => pack.length)).toEqual(planPacks(files).map((pack) => pack.length));
  });

  it('take larger files too when there would be too many objects', () => {
    const sized = (count: number, size: number): Parameters<typeof planPacks>[0] =>
      Array.from({ length: count }, (_, n) => ({ path: `${n}`, location: '', size, modifiedMs: 0, executable: false }));
    expect(planPacks(sized(20_000, 1024 * KIB))).toHaveLength(20_000);
    expect(planPacks(sized(32_000, 1024 * KIB)).length).toBeLessThan(2_500);
    expect(() => planPacks(sized(3, 768 * KIB ** 3), 2)).toThrow('do not fit into 2 objects of 1 TiB');
  });
});
