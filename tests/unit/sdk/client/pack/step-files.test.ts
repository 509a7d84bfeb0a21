import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { type PackedJob, packJobs } from '#sdk/client/pack-job.ts';
import { bundlesOf, type Files, folderWith, refusalOf } from '#tests/support/packed-jobs.ts';
import { valueOf } from '#tests/support/thresholds/table.ts';

async function pack(jobs: object, files: Files = {}): Promise<readonly PackedJob[]> {
  const folder = await folderWith({ ...files, 'steps.json': JSON.stringify({ version: 1, jobs }) });
  const packed = await packJobs(path.join(folder, 'steps.json'), randomUUID);
  onTestFinished(() => packed.forEach((job) => job.close()));
  return packed;
}

async function workdirsOf(jobs: object, files: Files): Promise<string[][]> {
  return Promise.all((await pack(jobs, files)).map(async (job) => Object.keys((await bundlesOf(job))[0] ?? {})));
}

describe('the default working directory of a step', () => {
  it('lacks the job file and what only other steps use, and has what no step is known to use', async () => {
    const jobs = {
      a: { run: 'python3 code/a.py {file}', shards: { each: 'raw/*' }, outputs: ['*'] },
      b: { from: 'a', run: ['make'] },
    };
    const files = {
      'code/a.py': 'import helper\nx = 2 * 3',
      'code/helper.py': '',
      'raw/1': '',
      Makefile: 'all:\n\tsh b.sh',
      'b.sh': '',
      notes: '',
    };
    expect(await workdirsOf(jobs, files)).toEqual([
      ['code/a.py', 'code/helper.py', 'notes'],
      ['Makefile', 'b.sh', 'notes'],
    ]);
  });

  it.each([
    ['a pattern', 'cat */*.csv', ''],
    ['its folder', 'ls data/', ''],
    ['a placeholder', 'cat data/{shard}.csv', ''],
    ['the folder in a script', 'python3 b.py', 'os.listdir("data")'],
    ['its name in a script', 'python3 b.py', "open(base / 'x.csv')"],
    ['a pattern in a script', 'python3 b.py', "Path().rglob('*.csv')"],
  ])('has a file of another step if it may mean it by %s', async (_, run, script) => {
    const jobs = { a: { run: 'cat data/x.csv', outputs: ['*'] }, b: { from: 'a', run } };
    expect((await workdirsOf(jobs, { 'data/x.csv': '', 'b.py': script }))[1]).toContain('data/x.csv');
  });

  it.each([{ grid: { file: ['x.cfg'] } }, { csv: 'rows.csv' }])('has a file of another step that a value of %j names', async (shards) => {
    const jobs = { a: { run: 'cat x.cfg y.cfg', outputs: ['*'] }, b: { from: 'a', run: 'cat {file}', shards } };
    const [, files] = await workdirsOf(jobs, { 'x.cfg': '', 'y.cfg': '', 'rows.csv': 'file\nx.cfg\n' });
    expect(files).toEqual(['rows.csv', 'x.cfg']);
  });

  describe.each([0, 1])('at %i above a bound of the search', (excess) => {
    const bound = (name: string): number => valueOf('sdk/client/pack/step-files.ts', name) + excess;
    // The command counts as one script.
    const length = bound('MAX_SCRIPTS') - 1;
    const chain = Array.from({ length }, (_, n) => [`${n}.sh`, n === length - 1 ? 'cat x.csv' : `sh ${n + 1}.sh`] as const);

    it.each([
      ['a large script', { '0.sh': 'cat x.csv'.padEnd(bound('MAX_SCRIPT_BYTES')) }],
      ['the last of many scripts', Object.fromEntries(chain)],
    ])('has the file that %s reads, or names it as left out', async (_, scripts) => {
      const jobs = { a: { run: 'cat x.csv', outputs: ['out'] }, b: { from: 'a', run: 'sh 0.sh' } };
      const [, step = expect.unreachable()] = await pack(jobs, { ...scripts, 'x.csv': 'x' });
      expect((await bundlesOf(step))[0]?.['x.csv']).toBe(excess === 0 ? 'x' : undefined);
      expect(step.leftOut).toEqual(excess === 0 ? [] : [{ path: 'x.csv', reason: expect.stringContaining('b does not get it') }]);
    });
  });

  it('lacks the results of earlier runs, unless the step names them', async () => {
    const jobs = { a: { run: 'true', outputs: ['*'] }, b: { from: 'a', run: 'diff old/*.txt new' } };
    const files = { 'old/receipts.json': '[]', 'old/shards.json': '[]', 'old/x.txt': '' };
    expect(await workdirsOf(jobs, files)).toEqual([[], Object.keys(files)]);
  });

  it.each(['parts/*', 'parts', 'parts/{shard}.txt', '**/*.txt'])(
    'lacks stale files that match the output %s of a source',
    async (output) => {
      const jobs = { split: { run: 'true', outputs: [output] }, merge: { from: 'split', run: 'cat parts/head.txt parts/*' } };
      const [, merge] = await pack(jobs, { 'parts/old.txt': '', 'parts/head.txt': '' });
      expect(merge && (await bundlesOf(merge))).toEqual([{ 'parts/head.txt': '' }]);
      expect(merge?.leftOut).toEqual([{ path: 'parts/old.txt', reason: expect.stringContaining('matches the outputs of split') }]);
    },
  );

  it('is the whole folder with `workdir`, and in a file without `from`', async () => {
    const a = { run: 'sh a.sh', outputs: ['*'] };
    for (const b of [{ from: 'a', workdir: '.' }, { needs: ['a'] }])
      expect((await workdirsOf({ a, b: { ...b, run: 'true' } }, { 'a.sh': '' }))[1]).toEqual(['a.sh', 'steps.json']);
  });
});

describe('`from` in a job file', () => {
  const a = { run: 'true', outputs: ['*'] };

  it('becomes ids, and leaves `each` to the grid', async () => {
    const [first, second] = await pack({ b: { from: ['a', 'a'], shards: { each: 'p/*' }, run: 'cat {file} {stem}' }, a });
    expect(second).toMatchObject({ spec: { from: [first?.id], shards: { each: ['p/*'] } }, warnings: [] });
  });

  it.each([
    ['jobs.b.from[0]', /there is no job c in this file/, { from: 'c' }],
    ['jobs.b.from[0]', /there is no job constructor/, { from: 'constructor' }],
    ['jobs.b.from', /depend on each other/, { from: 'b' }],
    ['jobs.b.from', /at least one job/, { from: [] }],
    ['jobs.b.from', /a list such as/, { from: { job: 'a' } }],
    ['jobs.b.shards.each[0]', /relative to their working directory/, { from: 'a', shards: { each: '../x' } }],
    ['jobs.b.from', /only `kind: process`/, { from: 'a', run: undefined, module: 'a.wasm' }],
  ])('is refused at %s: %s', async (field, message, fields) => {
    const error = await refusalOf(pack({ a, b: { run: 'true', ...fields } }));
    expect(error).toMatchObject({ code: 'BAD_SPEC', path: field, message: expect.stringMatching(message) });
  });
});
