import { execFileSync } from 'node:child_process';
import { readFile, symlink, truncate } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { collectOutputs } from '#agent/attempt/collect-outputs.ts';
import { entriesOf, type Files, fileSetOf, writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function collect(
  patterns: string[],
  left: Files,
  { given = {} as Files, prepare = async (_workdir: string): Promise<unknown> => null } = {},
) {
  const [workdir, folder] = [await temporaryFolder('work'), await temporaryFolder('layer')];
  await writeFiles(workdir, left);
  await writeFiles(folder, given);
  await prepare(workdir);
  const outputPath = path.join(await temporaryFolder('output'), 'output');
  const layers = [{ folder, entries: entriesOf(given), readOnly: false, isOwn: false }];
  return (await collectOutputs({ workdir, layers, patterns, maxBytes: 1024 * 1024, outputPath })) ?? readFile(outputPath);
}

it('collects matching files and whole folders under their names', async () => {
  const wanted = { 'a.csv': '1', 'plots/x.svg': '2', 'plots/deep/.y': '3' };
  expect(await collect(['*.csv', 'plots/', '*.none'], { ...wanted, 'scratch.txt': '4', 'sub/b.csv': '5' })).toEqual(fileSetOf(wanted));
});

it('takes an unchanged input only when a pattern names it', async () => {
  const given = { 'same.csv': 'abc', 'edited.csv': 'abc', 'named.txt': 'abc' };
  const result = await collect(['*.csv', 'named.txt'], { 'same.csv': 'abc', 'edited.csv': 'xyz' }, { given });
  expect(result).toEqual(fileSetOf({ 'edited.csv': 'xyz', 'named.txt': 'abc' }));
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
