import { afterAll, beforeAll, expect, it } from 'vitest';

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
