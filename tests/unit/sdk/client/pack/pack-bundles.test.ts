import { execFileSync } from 'node:child_process';
import { chmodSync, symlinkSync, truncateSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, vi } from 'vitest';

import type { PackedJob } from '#sdk/client/pack-job.ts';
import { downloadFiles } from '#tests/support/downloaded-results.ts';
import { bundlesOf, folderWith, packIn, refusalOf } from '#tests/support/packed-jobs.ts';

const RUN = { run: 'ls' };
const UNCHECKED = { ...RUN, watch: false };
const reasonsOf = ({ leftOut }: PackedJob): string[] => leftOut.map((entry) => `${entry.path} ${entry.reason}`);
const namesOf = async (job: PackedJob): Promise<string[][]> => (await bundlesOf(job)).map((tree) => Object.keys(tree));

describe('the working directory', () => {
  it('is the folder of a job with `run`, without hidden files, results, inputs and the files of shards', async () => {
    const folder = await folderWith({
      'main.sh': 'm',
      'lib/helper.py': 'h',
      'empty/': '',
      '.env': 'secret',
      'data/big': 'd',
      'clips/a.mov': 'a',
    });
    await downloadFiles(path.join(folder, 'results'), { old: 'o' });
    chmodSync(path.join(folder, 'main.sh'), 0o755);
    execFileSync('mkfifo', [path.join(folder, 'pipe')]);
    const job = await packIn(folder, { ...RUN, inputs: ['./data/'], shards: { each: 'clips/*' } });
    expect(await bundlesOf(job)).toEqual([{ 'empty/': '', 'lib/helper.py': 'h', 'main.sh*': 'm' }, { 'data/big': 'd' }]);
    expect(job.spec.bundles?.slice(0, 2).map(({ readOnly }) => readOnly)).toEqual([undefined, true]);
    expect(reasonsOf(job)).toEqual(['pipe is not a regular file', 'results/ was written by a download']);
  });

  it('has the folders of declared outputs that exist here, empty, unless the command creates them', async () => {
    const files = { '.git/': '', '.gitignore': 'out/\nlogs/\n', 'results/old': 'o', 'out/figs/old': 'o', 'logs/old': 'o', 'kept/a': 'a' };
    const folder = await folderWith(files);
    const outputs = ['results/m.csv', './out/figs/{shard}/*.png', 'out/*', 'logs', 'kept/*', 'new/m.csv', '*/x'];
    expect(await namesOf(await packIn(folder, { ...RUN, outputs }))).toEqual([['kept/a', 'logs/', 'out/figs/', 'results/old']]);
    const run = 'mkdir results "logs/" && mkdir -p out';
    expect(await namesOf(await packIn(folder, { run, outputs }))).toEqual([['kept/a', 'out/figs/', 'results/old']]);
  });

  it.each([[[]], [['results/']]])('does not change with the first download, if it had the folders %j', async (folders: string[]) => {
    const folder = await folderWith({ 'a.sh': '', ...Object.fromEntries(folders.map((name) => [name, ''])) });
    const job = { run: 'sh a.sh', outputs: ['results/*'], cache: true };
    const first = await packIn(folder, job);
    expect(await namesOf(first)).toEqual([['a.sh', ...folders]]);
    const cwd = vi.spyOn(process, 'cwd').mockReturnValue(folder);
    await downloadFiles(path.join(folder, 'results'), { 'results/m': '' }).finally(() => cwd.mockRestore());
    expect((await packIn(folder, job)).spec.bundles).toEqual(first.spec.bundles);
  });

  it('has the project’s own files in results/, but not the downloaded ones', async () => {
    const folder = await folderWith({ 'results/baseline': '5' });
    await downloadFiles(path.join(folder, 'results'), { model: 'm', 'plots/a': 'a' });
    expect(await namesOf(await packIn(folder, RUN))).toEqual([['results/baseline']]);
    expect((await packIn(folder, { ...RUN, shards: { each: '**/*' } })).files).toBe(1);
    expect((await packIn(folder, { ...RUN, shards: { each: 'results/mod*' } })).files).toBe(1);
  });

  it('is not sent with `workdir: false`, if it is empty, or by default with `module`', async () => {
    const folder = await folderWith({ 'a.sh': '#!/bin/sh\n', 'empty/': '' });
    const program = { kind: 'process', module: 'a.sh' };
    for (const job of [{ ...RUN, workdir: false }, { ...RUN, workdir: 'empty' }, program]) {
      expect((await packIn(folder, job)).spec.bundles).toBeUndefined();
    }
    expect(await namesOf(await packIn(folder, { ...program, workdir: '.' }))).toEqual([['a.sh', 'empty/']]);
  });

  it('follows the ignore rules of its repository, from the root down', async () => {
    const folder = await folderWith({
      '.gitignore': 'main.py\n',
      'repo/.git/info/exclude': 'notes\n',
      'repo/.gitignore': '*.log\n/job/build/\n/top\nvendor\n',
      ...Object.fromEntries(
        ['main.py', 'notes', 'top', 'a.log', 'A.LOG', 'build/x.log', 'sub/keep.log', 'sub/a.tmp', 'sub/vendor/v', 'b.tmp'].map((name) => [
          `repo/job/${name}`,
          '',
        ]),
      ),
      'repo/job/sub/.gitignore': '\ufeff!keep.log\r\n*.tmp\r\n!vendor\r\n',
    });
    const inJob = path.join(folder, 'repo/job');
    const job = await packIn(inJob, UNCHECKED);
    expect(await namesOf(job)).toEqual([['A.LOG', 'b.tmp', 'main.py', 'sub/keep.log', 'sub/vendor/v', 'top']]);
    expect(job.leftOut.filter(({ reason }) => reason === 'is ignored by git').map((entry) => entry.path)).toEqual([
      'a.log',
      'build/',
      'notes',
      'sub/a.tmp',
    ]);
    expect(await namesOf(await packIn(inJob, { ...RUN, workdir: 'build' }))).toEqual([['x.log']]);
  });

  it('keeps links that stay inside, and reports the others', async () => {
    const folder = await folderWith({ 'job/a': 'a', 'job/sub/': '', secret: 's' });
    const links = { 'sub/up': '../a', absolute: `${folder}/job/a`, here: '.', out: '../secret', chain: 'out', round: 'here/../secret' };
    for (const [name, target] of Object.entries(links)) symlinkSync(target, path.join(folder, 'job', name));
    const job = await packIn(path.join(folder, 'job'), UNCHECKED);
    expect(await bundlesOf(job)).toEqual([{ a: 'a', absolute: '-> a', here: '-> .', 'sub/up': '-> ../a' }]);
    expect(reasonsOf(job)).toEqual(['chain', 'out', 'round'].map((name) => `${name} is a symbolic link that leads out of the folder`));
  });

  it('has no link where an input file is placed', async () => {
    const folder = await folderWith({ 'raw/a': 'a', 'main.py': '' });
    symlinkSync('raw', path.join(folder, 'clips'));
    expect(await namesOf(await packIn(folder, { ...RUN, shards: { each: 'clips/*' } }))).toEqual([['main.py']]);
  });

  it('is refused above the size of an object', async () => {
    const folder = await folderWith({ big: '' });
    truncateSync(path.join(folder, 'big'), 1024 ** 4 + 1);
    expect((await refusalOf(packIn(folder, { ...RUN, workdir: '.' }))).message).toBe('. has more than 1 TiB, the limit of a bundle');
  });

  it('is the same object wherever it is, and notices a change before it is sent', async () => {
    const [first = '', second = ''] = await Promise.all([1, 2].map(() => folderWith({ a: 'one', 'b/c': 'two' })));
    // A job also carries the modification times of its files.
    for (const folder of [first, second]) for (const name of ['a', 'b', 'b/c']) utimesSync(path.join(folder, name), 1e9, 1e9);
    const job = await packIn(first, RUN);
    expect((await packIn(second, RUN)).spec).toEqual(job.spec);
    writeFileSync(path.join(first, 'a'), 'ONE');
    expect(await refusalOf(bundlesOf(job))).toMatchObject({ code: 'CONFLICT' });
  });

  it.each([
    ['gone', 'gone does not exist'],
    ['a.zip', 'a.zip is not a folder, or a .tar.gz, .tgz or .tar file'],
  ])('cannot be %s', async (workdir, message) => {
    expect(await refusalOf(packIn(await folderWith({ 'a.zip': '' }), { ...RUN, workdir }))).toMatchObject({ path: 'workdir', message });
  });
});

describe('shared inputs', () => {
  const files = { 'job/ref/a.txt': 'a', 'job/.env': 'e', 'job/none/': '', 'far/model/.config': 'c', 'far/b.txt': 'b', 'other/b.txt': 'B' };

  it('are whole, at their relative paths or by their base names, behind a link too', async () => {
    const folder = path.join(await folderWith(files), 'job');
    symlinkSync('../far/model', path.join(folder, 'linked'));
    const job = await packIn(folder, { ...RUN, inputs: ['ref/a.txt', './ref/a.txt', '.env', 'none', '../far/b.txt', 'linked'] });
    expect(await bundlesOf(job)).toEqual([
      { 'ref/a.txt': 'a' },
      { '.env': 'e' },
      { 'none/': '' },
      { 'b.txt': 'b' },
      { 'linked/.config': 'c' },
    ]);
    expect(job.leftOut).toEqual([]);
  });

  it.each([
    ['../other/b.txt', '../far/b.txt and ../other/b.txt would both be b.txt in the working directory'],
    ['gone', 'gone does not exist'],
    ['.', '. would replace the whole working directory'],
  ])('cannot include %s', async (input, message) => {
    const job = packIn(path.join(await folderWith(files), 'job'), { ...RUN, inputs: ['../far/b.txt', input] });
    expect(await refusalOf(job)).toMatchObject({ path: 'inputs[1]', message });
  });
});
