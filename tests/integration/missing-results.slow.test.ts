import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

/** Commands that succeed without their result, and the advice that repairs them. */

let grid: Grid;

beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('one', { slots: 2, more: ['--allow-host', '127.0.0.1:*'] });
});
afterAll(() => endWithoutLeak(grid));

it('names the input and the stderr of a shard that wrote nothing', async () => {
  const { corpgrid } = await userFolder(grid, { 'a.txt': 'good', 'b.txt': 'bad' });
  const script = 'grep -q good {file} && cp {file} {stem}.pdf || echo cannot load >&2';
  const { code, stdout } = await corpgrid('run', '--json', '--each', '*.txt', '--output', '*.pdf', '--', 'sh', '-c', script);
  const { id, warning } = JSON.parse(stdout) as JobSummary;
  expect([code, warning]).toEqual([0, expect.stringMatching(/^in 1 shard .*: shard 1 \(b.txt\), stderr "cannot load"$/)]);
  expect((await corpgrid('logs', id, '--trouble')).stdout).toContain(warning);
  expect((await corpgrid('results', id, '--table', '-')).stdout).toMatch(/^1,b.txt,done,.*no new or changed file.*cannot load/m);
  expect((await corpgrid('results', id, '--out', 'again')).stdout).toContain('shard 1 (b.txt)');
});

it('fails --table if a result is too large for it, and writes the other rows', async () => {
  const { corpgrid } = await userFolder(grid);
  const { code, stdout, stderr } = await corpgrid('run', '--grid', 'n=1,200000', '--table', '-', '--', 'seq', '{n}');
  expect([code, stderr]).toEqual([1, expect.stringContaining('error: the table lacks')]);
  expect(stdout).toMatch(/done.*\r\n.*a table reads at most 1 MiB/);
});

it('runs a Slurm script with the command that submit recommends', async () => {
  const script =
    '#SBATCH -a 2-3\n#SBATCH --mem-per-cpu=200\ncd $SLURM_SUBMIT_DIR\necho $SLURM_ARRAY_TASK_COUNT > $SLURM_ARRAY_TASK_ID.txt\n';
  const { folder, corpgrid } = await userFolder(grid, { 'a.sbatch': script });
  const advice = / (run --.*)/.exec((await corpgrid('submit', 'a.sbatch')).stderr)?.[1] ?? '';
  expect((await corpgrid(...advice.replaceAll("'", '').split(' '))).stderr).not.toContain('warning');
  expect(await readFile(path.join(folder, 'results/3.txt'), 'utf8')).toBe('2\n');
});

it.each([[[]], [['--local']]])('finds an input above the working directory: %j', async (flags) => {
  const { corpgrid } = await userFolder(grid, { 'p/read.sh': 'cat ../{shard}/x.csv', '{shard}/x.csv': '1,2' });
  const { stdout, stderr } = await corpgrid('run', ...flags, '--workdir', 'p', '--input', '{shard}', '--', 'sh', 'read.sh');
  expect([stdout, stderr]).toEqual(['1,2', expect.not.stringContaining('warning')]);
});

it('reaches the second port of a licence server once an admin allows all its ports', async () => {
  await using vendor = createServer((socket) => socket.end('granted\n'));
  await using manager = createServer((socket) => socket.end(`${(vendor.address() as AddressInfo).port}\n`));
  for (const server of [vendor, manager]) await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = manager.address() as AddressInfo;
  const { corpgrid } = await userFolder(grid);
  const run = () =>
    corpgrid('run', '--allow-host', '127.0.0.1:*', '--', 'bash', '-c', `cat </dev/tcp/127.0.0.1/$(cat </dev/tcp/127.0.0.1/${port})`);
  await corpgrid('tenants', 'set', 'default', '--allow-host', `127.0.0.1:${port}`);
  expect((await run()).stderr).toContain('may not reach 127.0.0.1:*');
  await corpgrid('tenants', 'set', 'default', '--allow-host', '127.0.0.1:*');
  const { stdout, stderr } = await run();
  expect(stdout, stderr).toBe('granted\n');
});
