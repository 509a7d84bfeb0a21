import { execFileSync } from 'node:child_process';
import { readFile, symlink, truncate, utimes } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { collectOutputs } from '#agent/attempt/collect-outputs.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { entriesOf, type Files, fileSetOf, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function collect(
  patterns: string[],
  left: Files,
  { given = {}, readOnly = false, prepare = async (_workdir: string): Promise<unknown> => null } = {},
) {
  const [workdir, folder] = [await temporaryFolder('work'), await temporaryFolder('layer')];
  await writeFiles(workdir, left);
  await writeFiles(folder, given);
  await prepare(workdir);
  const outputPath = path.join(await temporaryFolder('output'), 'output');
  const layers = [{ folder, entries: entriesOf(given), readOnly, isOwn: false }];
  return (await collectOutputs({ workdir, layers, patterns, maxBytes: 1024 * 1024, outputPath })) ?? readFile(outputPath);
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

it('does not deliver the original of a declared output that the program deleted', async () => {
  const given = { 'result.txt': 'stale' };
  expect(await collect(['result.txt'], {}, { given })).toContain('did not write the declared output "result.txt"');
  // A mounted file cannot be deleted, and the working directory has only its mount point.
  expect(await collect(['result.txt'], { 'result.txt': '' }, { given, readOnly: true })).toEqual(fileSetOf(given));
});

it.each<[string, (workdir: string) => Promise<unknown>]>([
  ['"out/secret" is a symbolic link', (workdir) => symlink('/etc/hostname', path.join(workdir, 'out/secret'))],
  ['"out/pipe" is a FIFO', async (workdir) => execFileSync('mkfifo', [path.join(workdir, 'out/pipe')])],
  ['limit of 1 MiB: raise it with --max-output', (workdir) => truncate(path.join(workdir, 'out/a'), 2 ** 40)],
  ['contains a control character', (workdir) => writeFiles(workdir, { 'out/\x1b[2J': '' })],
])('fails the attempt: %s', async (reason, prepare) => {
  expect(await collect(['out/*'], { 'out/a': 'x' }, { prepare })).toContain(reason);
});

it('does not look behind a link, and names a declared file that is missing', async () => {
  const prepare = (workdir: string) => symlink('/etc', path.join(workdir, 'out'));
  expect(await collect(['out/*'], {}, { prepare })).toEqual(fileSetOf({}));
  expect(await collect(['out/hostname'], {}, { prepare })).toContain('did not write the declared output "out/hostname"');
});
