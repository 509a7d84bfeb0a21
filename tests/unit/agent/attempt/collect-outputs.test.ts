import { execFileSync } from 'node:child_process';
import { mkdir, readFile, symlink, truncate, utimes } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, vi } from 'vitest';

import { collectOutputs } from '#agent/attempt/collect-outputs.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import type { ResultEntry } from '#runtime/files/file-entry.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { entriesOf, type Files, fileSetOf, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function collect(
  patterns: string[] | undefined,
  left: Files,
  { given = {}, prepare = async (_workdir: string): Promise<unknown> => null } = {},
) {
  const [workdir, folder] = [await temporaryFolder('work'), await temporaryFolder('layer')];
  await writeFiles(workdir, left);
  await writeFiles(folder, given);
  await prepare(workdir);
  const outputPath = path.join(await temporaryFolder('output'), 'output');
  const layers = [{ folder, entries: entriesOf(given), isOwn: false }];
  return (await collectOutputs({ workdir, layers, patterns, maxBytes: 1024 * 1024, outputPath })) ?? readFile(outputPath);
}

/** What is not a regular file, and the paths of those. */
function listed(result: string | Buffer): Promise<(ResultEntry | string)[]> {
  return readFileSet([Buffer.from(result)], ({ entries }) => entries.map((entry) => (entry.type === 'file' ? entry.path : entry)));
}
const link = (name: string, target: string) => ({ type: 'link', path: name, target });

it('collects matching files and whole folders under their names', async () => {
  const wanted = { 'a.csv': '1', 'plots/x.svg': '2', 'plots/deep/.y': '3' };
  expect(await collect(['*.csv', 'plots/', '*.none'], { ...wanted, 'scratch.txt': '4', 'sub/b.csv': '5' })).toEqual(fileSetOf(wanted));
});

it('takes a file set of exactly the limit, and not one byte more', async () => {
  const filesOf = (size: number): Files => ({ 'd/é': 'x'.repeat(size), other: '' });
  const size = 1_000_000 + 1024 * 1024 - fileSetOf(filesOf(1_000_000)).length;
  expect((await collect(undefined, filesOf(size))).length).toBe(1024 * 1024);
  expect(await collect(undefined, filesOf(size + 1))).toContain('exceed their limit of 1 MiB');
});

it('takes an input when the program wrote it, even with the same bytes, or when a pattern names it', async () => {
  const given = { 'same.csv': 'abc', 'edited.csv': 'abc', 'rewritten.csv': 'abc', 'named.txt': 'abc' };
  const prepare = (workdir: string) =>
    Promise.all(['same.csv', 'edited.csv', 'named.txt'].map((name) => utimes(path.join(workdir, name), FILE_TIME, FILE_TIME)));
  const result = await collect(['*.csv', 'named.txt'], { ...given, 'edited.csv': 'xyz' }, { given, prepare });
  expect(result).toEqual(fileSetOf({ 'edited.csv': 'xyz', 'rewritten.csv': 'abc', 'named.txt': 'abc' }));
});

it.runIf(process.platform === 'linux')('an output folder that cannot be listed fails the attempt, and not the agent', async () => {
  // Each step then yields to the event loop, where a rejection without a handler is reported.
  let now = performance.now();
  using _clock = vi.spyOn(performance, 'now').mockImplementation(() => (now += 10));
  const prepare = (workdir: string) => mkdir(Buffer.from(`${workdir}/out/\xff`, 'latin1'));
  expect(await collect(['out/*'], { 'out/a': 'x' }, { prepare })).toBe(
    'the output "out/\uFFFD" has a name that is too long or not UTF-8: rename it',
  );
});

it('does not deliver the original of a declared output that the program deleted', async () => {
  const given = { 'result.txt': 'stale' };
  expect(await collect(['result.txt'], {}, { given })).toContain('did not write the declared output "result.txt"');
});

it.each<[string, (workdir: string) => Promise<unknown>]>([
  ['limit of 1 MiB: raise it with --max-output', (workdir) => truncate(path.join(workdir, 'out/a'), 2 ** 40)],
  ['contains a control character', (workdir) => writeFiles(workdir, { 'out/\x1b[2J': '' })],
])('fails the attempt: %s', async (reason, prepare) => {
  expect(await collect(['out/*'], { 'out/a': 'x' }, { prepare })).toContain(reason);
});

it('does not look behind a link that leads out, and names a declared file that is missing', async () => {
  const prepare = (workdir: string) => symlink('/etc', path.join(workdir, 'out'));
  expect(await collect(['out/*'], {}, { prepare })).toEqual(fileSetOf({}));
  expect(await collect(['out/hostname'], {}, { prepare })).toContain('did not write the declared output "out/hostname"');
});

const linking = (links: Record<string, string>) => async (workdir: string) => {
  for (const [name, target] of Object.entries(links)) await symlink(target, path.join(workdir, name));
};

it('keeps a link to another output, and delivers any other as a copy of its file or folder', async () => {
  const prepare = linking({ 'out/last': 'e3', 'out/best': 'last', 'out/abs': '/work/out/e3', 'out/run': '../runs/7', 'out/self': '.' });
  const result = await collect(['out'], { 'out/e3': 'w', 'runs/7/log': 'l' }, { prepare });
  const links = [link('out/abs', 'e3'), link('out/best', 'last'), 'out/e3', link('out/last', 'e3'), 'out/run/log', link('out/self', '.')];
  expect(await listed(result)).toEqual(links);
});

it('follows a link that a pattern names as a folder, and no other on the way', async () => {
  const [left, prepare] = [{ 'runs/7/m.csv': '1' }, linking({ latest: 'runs/7' })];
  for (const pattern of ['latest/*.csv', 'latest/m.csv'])
    expect(await collect([pattern], left, { prepare })).toEqual(fileSetOf({ 'latest/m.csv': '1' }));
  expect(await collect(['**/*.csv'], left, { prepare })).toEqual(fileSetOf(left));
});

it('fails for a match that is too deep to be an output, instead of leaving it out', async () => {
  const atDepth = (levels: number) => ({ [`${'d/'.repeat(levels - 1)}a.txt`]: 'x' });
  expect(await collect(['**/*.txt'], atDepth(64))).toEqual(fileSetOf(atDepth(64)));
  expect(await collect(['**/*.txt'], atDepth(70))).toContain('more than 64 levels');
});

it.each<[string, (workdir: string) => Promise<unknown>]>([
  ['a symbolic link that leads out of', linking({ 'out/b': '/etc/hosts' })],
  ['a symbolic link that leads out of', linking({ 'out/b': '../../other' })],
  ['a symbolic link that leads out of', linking({ up: '..', 'out/b': '/work/up/other' })],
  ['a symbolic link that leads to no file', linking({ 'out/b': '/work/gone' })],
])('fails for %s', async (what, prepare) => {
  for (const patterns of [['out/*'], undefined]) expect(await collect(patterns, { 'out/a': 'x' }, { prepare })).toContain(`is ${what}`);
});

it('leaves out a FIFO and keeps a dangling link, unless a pattern names them', async () => {
  const prepare = (workdir: string) => linking({ gone: 'nothing' })(workdir).then(() => execFileSync('mkfifo', [`${workdir}/pipe`]));
  expect(await listed(await collect(['*'], {}, { prepare }))).toEqual([link('gone', 'nothing')]);
  expect(await collect(['pipe'], {}, { prepare })).toContain('"pipe" is a FIFO');
  expect(await collect(['gone'], {}, { prepare })).toContain('"gone" is a symbolic link that leads to no file');
});

it('leaves out the index of git if that was only refreshed', async () => {
  const given = { '.git/index': 'old' };
  expect(await collect(undefined, { '.git/index': 'new' }, { given })).toEqual(fileSetOf({}));
  for (const left of [{ '.git/index': 'longer' }, { '.git/index': 'new', '.git/objects/a': '' }] as Files[])
    expect(await collect(undefined, left, { given })).toEqual(fileSetOf(left));
});

it('returns the caches in a folder that a pattern names', async () => {
  const left = { 'dist/node_modules/.package-lock.json': '', 'dist/a.js': '' };
  expect(await collect(['.'], left)).toEqual(fileSetOf({ 'dist/a.js': '' }));
  expect(await collect(['dist'], left)).toEqual(fileSetOf(left));
});
