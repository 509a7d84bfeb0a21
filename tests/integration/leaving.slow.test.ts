import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { openSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { readFiles } from '#tests/support/file-sets.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID, type Ended } from '#tests/support/run-corpgrid.ts';
import { userFolder } from '#tests/support/user-folder.ts';

/** A user leaves a job and returns to it, and runs one job after another in the same folder. */

let grid: Grid;
let device: string;
beforeAll(async () => {
  grid = await startGrid();
  ({ device } = await grid.startAgent('desk'));
  await untilPresent(grid, [device]);
});
afterAll(() => endWithoutLeak(grid));

function succeeded(ended: Ended): Ended {
  expect(ended.code, ended.stderr).toBe(0);
  return ended;
}

/** No shard starts until `work` has ended. */
async function whileDrained<T>(work: () => Promise<T>): Promise<T> {
  await grid.client.deviceAction(device, 'drain');
  try {
    return await work();
  } finally {
    await grid.client.deviceAction(device, 'undrain');
  }
}

/** Starts the CLI, and resolves when it has named its job. With `log`, its output goes to that file as under nohup. */
async function following(folder: string, args: string[], log?: string) {
  const env = { ...process.env, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const output = log === undefined ? 'pipe' : openSync(log, 'a');
  const child = spawn(process.execPath, [CORPGRID, ...args], { cwd: folder, env, stdio: ['ignore', output, output] });
  const closed = once(child, 'close').then(([code]) => code as number);
  let piped = '';
  child.stderr?.on('data', (chunk: Buffer) => (piped += chunk.toString()));
  const said = () => (log === undefined ? piped : readFileSync(log, 'utf8'));
  // The progress line shows that the signal handlers are installed.
  await expect.poll(said).toContain('0 of 2 done');
  return { child, closed, said, id: /job ([\da-f-]{36})/.exec(said())?.[1] ?? '' };
}

const JOB = ['--array', '1-2', '--output', '*.txt', '--', 'sh', '-c', 'echo ok > {index}.txt'];
const FILES = { '1.txt': 'ok\n', '2.txt': 'ok\n' };

describe('leaving', () => {
  it('a hangup leaves the job running, and the printed command returns to it', async () => {
    const { folder, corpgrid } = await userFolder(grid);
    const id = await whileDrained(async () => {
      const run = await following(folder, ['run', '--out', 'my results', ...JOB]);
      run.child.kill('SIGHUP');
      expect(await run.closed).toBe(129);
      expect(run.said()).toContain(`corpgrid results ${run.id.slice(0, 8)} --wait --out 'my results'\n`);
      expect(await corpgrid('results', run.id, '--out', 'early')).toMatchObject({ code: 1, stderr: expect.stringContaining('add --wait') });

      const watcher = await following(folder, ['results', run.id, '--wait']);
      watcher.child.kill('SIGINT');
      expect(await watcher.closed).toBe(130);
      return run.id;
    });
    succeeded(await corpgrid('results', id, '--wait', '--out', 'my results'));
    expect(await readFiles(path.join(folder, 'my results'))).toEqual(FILES);
  });

  it('under nohup, `run` delivers after a hangup, and does not upload its own log', async () => {
    const { folder } = await userFolder(grid);
    const run = await whileDrained(async () => {
      const started = await following(folder, ['run', ...JOB], path.join(folder, 'nohup.out'));
      started.child.kill('SIGHUP');
      await expect.poll(started.said).toContain('hangup ignored');
      return started;
    });
    expect(await run.closed).toBe(0);
    expect(run.said()).toContain('left out: nohup.out is written by this command');
    expect(await readFiles(path.join(folder, 'results'))).toEqual(FILES);
  });

  it('SIGTERM cancels the job', async () => {
    const { folder } = await userFolder(grid);
    await whileDrained(async () => {
      const run = await following(folder, ['run', ...JOB]);
      run.child.kill('SIGTERM');
      expect(await run.closed).toBe(143);
      expect(await grid.client.job(run.id)).toMatchObject({ state: 'cancelled' });
    });
  });

  it('a name means the running job with --wait, and says so if it means an older one', async () => {
    const { folder, corpgrid } = await userFolder(grid);
    succeeded(await corpgrid('run', '--name', 'again', '--', 'echo', 'old'));
    await whileDrained(async () => {
      const { id } = JSON.parse(
        (await corpgrid('run', '--name', 'again', '--no-wait', '--json', '--', 'echo', 'new')).stdout,
      ) as JobSummary;
      expect(succeeded(await corpgrid('results', 'again', '--out', 'got')).stderr).toContain(
        `a newer job of that name is ${id.slice(0, 8)} `,
      );
    });
    expect(await readFile(path.join(folder, 'got/shard-000000'), 'utf8')).toBe('old\n');
    expect(succeeded(await corpgrid('results', 'again', '--wait')).stdout).toBe('new\n');
  });
});

it('the next step keeps its inputs although it is downloaded later', async () => {
  const { folder, corpgrid } = await userFolder(grid);
  succeeded(await corpgrid('run', '--output', 'parts/*', '--', 'sh', '-c', 'mkdir -p parts; echo 1 > parts/a; echo 2 > parts/b'));
  const sum = ['--input', 'results/parts', '--output', 'all', '--', 'sh', '-c', 'cat results/parts/* > all'];
  succeeded(await corpgrid('run', '--name', 'sum', '--no-wait', ...sum));
  succeeded(await corpgrid('results', 'sum', '--wait'));
  expect(await readFiles(path.join(folder, 'results'))).toMatchObject({ 'parts/a': '1\n', 'parts/b': '2\n', all: '1\n2\n' });
  succeeded(await corpgrid('verify', 'results', '--grid-key', grid.gridKey));
});

it('writes one table for a sweep, with `run`, with `results` and from the SDK, and never over the file of parameters', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'rates.csv': 'rate;label\n0.10;=1+1\n-2;b\n' });
  const script = `test {label} != b || exit 3; echo '{"loss": 1.50}'`;
  const sweep = ['--name', 'sweep', '--cache', '--csv', 'rates.csv', '--', 'sh', '-c', script];
  expect(await corpgrid('run', '--table', 'rates.csv', ...sweep)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('not a table'),
  });
  const ran = await corpgrid('run', '--table', 'table.csv', ...sweep);
  expect(ran).toMatchObject({ code: 1, stderr: expect.stringMatching(/nothing was reused: no earlier job.*a table of 2 rows/s) });
  const table = await readFile(path.join(folder, 'table.csv'), 'utf8');
  expect(table).toMatch(
    /^rate;label;shard;state;exit_code;seconds;loss;error\r\n0.10;=1\+1;0;done;0;[\d.]+;1.50;\r\n-2;b;1;failed;3;[\d.]+;;.+\r\n$/,
  );
  expect(await corpgrid('results', 'sweep', '--table', '-', '--partial')).toMatchObject({ code: 0, stdout: table });
  expect((await corpgrid('run', '--table', 'table.csv', ...sweep)).stderr).toContain('1 result reused');
  const job = await (await connect({ url: grid.url, key: grid.adminKey })).jobs.get('sweep');
  expect((await job.table()).rows[0]).toMatchObject({ label: '=1+1', state: 'reused', exit_code: '0', loss: '1.50' });
  expect(succeeded(await corpgrid('run', '--local', '--table', '-', ...sweep)).stdout).toMatch(/^rate;label;shard.*\r\n0.10;.*;1.50;\r\n$/);
});

it('streams the exit code of every shard while the job runs', async () => {
  const client = await connect({ url: grid.url, key: grid.adminKey });
  const job = await client.run({
    run: 'sleep 0.05; exit $(({index} % 3))',
    shards: { array: '0-29' },
    okExitCodes: [0, 1],
    workdir: false,
  });
  expect((await Array.fromAsync(job.stream())).map(({ exitCode }) => exitCode)).toEqual(Array.from({ length: 30 }, (_, n) => n % 3));
});
