import { afterAll, beforeAll, expect, it } from 'vitest';

import { LOG_HEAD_BYTES, LOG_TAIL_BYTES } from '#contract/agent/attempt-report.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';
import { userFolder } from '#tests/support/user-folder.ts';

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { own: isOwnGrade, slots: 2 });
});
afterAll(() => endWithoutLeak(grid));

const numbers = (last: number): string => Array.from({ length: last }, (_, n) => `${n + 1}\n`).join('');

it('prints the whole stdout once beside declared outputs, on the grid and locally', async () => {
  const { corpgrid } = await userFolder(grid);
  for (const flags of [[], ['--local']]) {
    const { code, stdout, stderr } = await corpgrid('run', ...flags, '--output', 'model', '--', 'sh', '-c', 'seq 300000; touch model');
    expect([code, stdout === numbers(300_000), stderr.includes('\n299999\n')], stderr.slice(-500)).toEqual([0, true, false]);
  }
});

it('prints the stdout of a single failed shard once, and says if a part is missing', async () => {
  const { corpgrid } = await userFolder(grid, { 'job.json': JSON.stringify({ version: 1, jobs: { fails: { run: 'seq 100; exit 1' } } }) });
  const fails = (script: string, ...flags: string[]) => corpgrid('run', ...flags, '--', 'sh', '-c', script);
  const [long, several, ...whole] = await Promise.all([
    fails('seq 300000; exit 1'),
    fails('seq 100; exit 1', '--array', '1-2'),
    fails('seq 100; exit 1'),
    fails('seq 100; exit 1', '--output', 'model', '--retries', '1'),
    fails('seq 100; ln -s /missing link'),
    corpgrid('submit', 'job.json'),
  ]);
  for (const { code, stdout, stderr } of whole)
    expect([code, stdout, /incomplete|\n50\n/.test(stderr)], stderr).toEqual([1, numbers(100), false]);
  expect(several.stdout).toBe('');
  // The store keeps the whole chunk in which the tail begins, and the agent's timer decides where chunks begin.
  const all = numbers(300_000);
  const tailBytes = Math.max(LOG_TAIL_BYTES, long.stdout.length - LOG_HEAD_BYTES);
  expect(long.stdout === all.slice(0, LOG_HEAD_BYTES) + all.slice(-tailBytes)).toBe(true);
  expect(long.stderr).toContain(`lacks ${all.length - long.stdout.length} of its ${all.length} bytes`);
});

it('gives the SDK the stdout of a job with declared outputs', async () => {
  const client = await connect({ url: grid.url, key: grid.adminKey });
  const job = await client.run({ run: 'seq {index}; touch {index}', shards: { array: '0,2,5000' }, outputs: '*', workdir: false });
  expect(await Promise.all((await job.results()).map((result) => result.text()))).toEqual([0, 2, 5000].map(numbers));
});

it('shows the merged stderr of successful shards, and each distinct failure once', async () => {
  const { corpgrid } = await userFolder(grid, {
    'step.sh': String.raw`printf 'progress 1/2\n\033[31mno tool\033]0;title\007\n' >&2
case $1 in 1) echo skipped >&2;; 3|4) echo no column >&2; exit 1;; 5|6) echo no row >&2; exit 1;; esac; echo $1`,
  });
  const { code, stdout, stderr } = await corpgrid('run', '--array', '0-6', '--', 'sh', 'step.sh', '{index}');
  expect([code, stdout], stderr).toEqual([1, '0\n1\n2\n']);
  expect(stderr.match(/^\[.*/gm)).toEqual(['[index=0 and 2 more] no tool', '[index=1] skipped']);
  expect(stderr.match(/no (column|row)/g)).toEqual(['no column', 'no row']);
  expect(stderr).toContain('shard 5 (index=5), shard 6 (index=6) on desk: ');
});

it('prints the streams of a pipeline, without the stdout that a step reads, and bounds its stderr', async () => {
  const jobs = {
    make: { run: 'echo data; seq 500 >&2', workdir: false },
    use: { run: 'echo used $(cat shard-000000)', from: ['make'], workdir: false },
  };
  const { corpgrid } = await userFolder(grid, { 'jobs.json': JSON.stringify({ version: 1, jobs }) });
  const { stdout, stderr } = await corpgrid('submit', 'jobs.json');
  expect(stdout, stderr).toBe('used data\n');
  expect(stderr.match(/^\[make: /gm)).toHaveLength(50);
  expect(stderr).toMatch(/\] 500\nthe rest of stderr: corpgrid logs \w+ --stderr\n/);
});

it('shows the stderr of the shards that `--cache` or a retry did not run again', async () => {
  const { corpgrid } = await userFolder(grid, { 'a.txt': 'a', 'b.txt': 'b' });
  const stderrOf = async (...args: string[]) => (await corpgrid(...args)).stderr.match(/^\[.*/gm);
  const run = (each: string) =>
    stderrOf(
      'run',
      '--name',
      'tool',
      '--cache',
      '--no-workdir',
      '--each',
      each,
      '--',
      'sh',
      '-c',
      'echo no tool for {file} >&2; test {stem} = b',
    );
  await run('b.txt');
  expect(await run('b.txt')).toEqual(['[b.txt] no tool for b.txt']);
  expect(await run('*.txt')).toEqual(['[b.txt] no tool for b.txt']);

  await corpgrid('run', '--name', 'half', '--array', '0-1', '--', 'sh', '-c', 'echo odd input >&2; exit {index}');
  expect(await stderrOf('retry', 'half', '--failed')).toEqual(['[index=0] odd input']);
});

it('passes the files of a step without `outputs` on, and says how to fetch those that no step takes', async () => {
  const jobs = {
    one: { run: 'tr a-z A-Z < {file} > {stem}.up', shards: { each: '*.txt' } },
    aside: { run: 'touch report', workdir: false },
    two: { run: 'cat *.up | tee all', from: ['one'], needs: ['aside'] },
  };
  const { corpgrid } = await userFolder(grid, { 'a.txt': 'a\n', 'b.txt': 'b\n', 'jobs.json': JSON.stringify({ version: 1, jobs }) });
  const { stdout, stderr } = await corpgrid('submit', 'jobs.json', '--out', 'results');
  expect([stdout, stderr.includes('warning')], stderr).toEqual(['A\nB\n', false]);
  expect(stderr.match(/^files of .*/gm)).toEqual([
    expect.stringMatching(/^files of aside: corpgrid results \w+ --wait --out results\/aside$/),
  ]);
  expect(await corpgrid('verify', 'results', '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
});

it('gives `run --from` large changes, also those whose paths are taken', async () => {
  const { corpgrid } = await userFolder(grid);
  const writes = 'head -c 17000000 /dev/zero > big$(({index} / 2)); echo {index} >> big$(({index} / 2))';
  await corpgrid('run', '--name', 'large', '--no-workdir', '--array', '0-2', '--', 'sh', '-c', writes);
  const { stdout, stderr } = await corpgrid(
    'run',
    '--from',
    'large',
    '--no-workdir',
    '--',
    'sh',
    '-c',
    'tail -qc 2 shard-*.files/big0 big*',
  );
  expect(stdout, stderr).toBe('0\n1\n2\n');
});
