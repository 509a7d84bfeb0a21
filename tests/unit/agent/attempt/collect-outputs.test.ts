import { linkSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { mkdir, readFile, symlink, truncate, utimes } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, vi } from 'vitest';

import { collectOutputs } from '#agent/attempt/collect-outputs.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { entriesOf, type Files, fileSetOf, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function collect(
  patterns: string[],
  left: Files,
  { given = {}, notes = [] as string[], prepare = async (_workdir: string): Promise<unknown> => null } = {},
) {
  const [workdir, folder] = [await temporaryFolder('work'), await temporaryFolder('layer')];
  await writeFiles(workdir, left);
  await writeFiles(folder, given);
  await prepare(workdir);
  const outputPath = path.join(await temporaryFolder('output'), 'output');
  const layers = [{ folder, entries: entriesOf(given), isOwn: false }];
  const note = (text: string): void => void notes.push(text);
  return (await collectOutputs({ workdir, layers, patterns, maxBytes: 1024 * 1024, outputPath, note })) ?? readFile(outputPath);
}

it('collects matching files and whole folders under their names', async () => {
  const wanted = { 'a.csv': '1', 'plots/x.svg': '2', 'plots/deep/.y': '3' };
  expect(await collect(['*.csv', 'plots/', '*.none'], { ...wanted, 'scratch.txt': '4', 'sub/b.csv': '5' })).toEqual(fileSetOf(wanted));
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
  expect(await collect(['out/*'], { 'out/a': 'x' }, { prepare })).toContain('too long or not UTF-8');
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

it('delivers a link as a copy of its file or folder, instead of losing all outputs', async () => {
  const prepare = linking({ 'out/last': 'e3', 'out/best': '/work/out/last', 'out/run': '../runs/7' });
  const result = await collect(['out'], { 'out/e3': 'w', 'runs/7/log': 'l' }, { prepare });
  expect(result).toEqual(fileSetOf({ 'out/e3': 'w', 'out/last': 'w', 'out/best': 'w', 'out/run/log': 'l' }));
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
  ['a symbolic link that leads to no file', linking({ 'out/b': 'gone' })],
  ['a symbolic link that leads to no file', linking({ 'out/b': 'b' })],
  ['a FIFO', async (workdir) => execFileSync('mkfifo', [path.join(workdir, 'out/b')])],
])('leaves out %s with a warning, unless a pattern names it', async (what, prepare) => {
  const notes: string[] = [];
  expect(await collect(['out/*'], { 'out/a': 'x' }, { prepare, notes })).toEqual(fileSetOf({ 'out/a': 'x' }));
  expect(notes).toEqual([expect.stringContaining(`"out/b" is left out: it is ${what}`)]);
  expect(await collect(['out/b'], { 'out/a': 'x' }, { prepare })).toContain(`"out/b" is ${what}`);
});

it('leaves out a link to a folder above it, and a copy that would exceed the limit', async () => {
  const [left, notes] = [{ 'out/model': 'x'.repeat(600_000) }, [] as string[]];
  const result = await collect(['out'], left, { prepare: linking({ 'out/best': 'model', 'out/self': '.' }), notes });
  expect(fileSetOf(left).equals(result as Buffer)).toBe(true);
  expect(notes).toEqual([expect.stringMatching(/"out\/self".*that contains it/), expect.stringMatching(/"out\/best".*--max-output/)]);
});

it('says that hard links among the outputs become separate files', async () => {
  const [workdir, told] = [await temporaryFolder('work'), [] as string[]];
  await writeFiles(workdir, { a: '1', c: '2' });
  linkSync(path.join(workdir, 'a'), path.join(workdir, 'b'));
  linkSync(path.join(workdir, 'c'), path.join(workdir, 'not-collected'));
  const outputPath = path.join(workdir, 'output');
  await collectOutputs({ workdir, layers: [], patterns: ['?'], maxBytes: 4096, outputPath, warn: ({ text }) => told.push(text) });
  expect(told).toEqual([expect.stringContaining('hard links arrive as separate files ("a", "b")')]);
});
