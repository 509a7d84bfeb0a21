import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { jobStatus } from '#contract/api/job-status.ts';
import { connect, type JobSummary } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { startGarage } from '#tests/support/garage-server.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { makeDue } from '#tests/support/make-due.ts';
import { type S3Front, startS3Front } from '#tests/support/s3-front.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Schedules on a real grid with a real S3 server, through the CLI and the SDK. */

const RARELY = '0 2 29 2 *';
let garage: Awaited<ReturnType<typeof startGarage>>;
let front: S3Front;
let grid: Grid;

beforeAll(async () => {
  garage = await startGarage();
  front = await startS3Front(garage);
  grid = await startGrid({ environment: { CORPGRID_BUCKET_HOSTS: front.target, TZ: 'America/New_York' } });
  await grid.startAgent('desk', { slots: 2 });
});
afterAll(async () => {
  front.close();
  await Promise.all([endWithoutLeak(grid), garage.end()]);
});

async function runOnce(name: string): Promise<{ dueAt: number; jobs: JobSummary[] }> {
  const dueAt = await makeDue(grid, name);
  const lastRun = async () => (await grid.client.schedules()).find((each) => each.name === name)?.lastRun;
  await waitUntil('the run has ended', async () => {
    const run = await lastRun();
    return run?.dueAt === dueAt && ['done', 'failed'].includes(run.status ?? '');
  });
  return { dueAt, jobs: await Promise.all((await lastRun())?.jobs.map((id) => grid.client.job(id)) ?? []) };
}

it('runs a pipeline without its files, after the grid was exported and imported', async () => {
  const jobs = {
    make: { run: 'cat word.txt > made', outputs: ['made'] },
    use: { from: 'make', run: 'cat made; echo $CORPGRID_DUE_AT' },
    report: { needs: ['use'], when: 'failed', run: 'true' },
  };
  const { folder, corpgrid } = await userFolder(grid, { 'word.txt': 'hello\n', 'steps.json': JSON.stringify({ version: 1, jobs }) });
  const create = (...more: string[]) =>
    corpgrid('schedules', 'create', 'nightly', 'steps.json', '--tz', 'Europe/Berlin', '--cron', ...more);
  expect(await create('0 2 * *')).toMatchObject({ code: 2, stderr: expect.stringContaining('expected five fields') });
  expect(await create(RARELY)).toMatchObject({ code: 0, stdout: expect.stringMatching(/Berlin +\d+-02-29 02:00/) });
  expect(await create(RARELY)).toMatchObject({ code: 1, stderr: expect.stringContaining('--replace') });
  await rm(path.join(folder, 'word.txt'));

  const [data, file] = [path.join(grid.folder, 'data'), path.join(grid.folder, 'grid.export')];
  expect(await grid.corpgrid('db', 'export', file, '--data', data)).toMatchObject({ code: 0 });
  await grid.coordinator.stop();
  await rename(data, `${data}.old`);
  expect(await grid.corpgrid('db', 'import', file, '--data', data)).toMatchObject({ code: 0 });
  await grid.restartCoordinator();

  const run = await runOnce('nightly');
  expect(run.jobs.map((job) => `${job.name} ${jobStatus(job)}`)).toEqual(['make done', 'use done', 'report skipped']);
  await corpgrid('results', 'use', '--out', 'got');
  const due = `${new Date(run.dueAt).toISOString().slice(0, 19)}Z`;
  expect(await readFile(path.join(folder, 'got/shard-000000'), 'utf8')).toBe(`hello\n${due}\n`);
  expect((await corpgrid('schedules')).stdout).toMatch(/^nightly +default +0 2 29 2 \* +Europe\/Berlin +\d+-02-29 02:00 +[\da-f]{8} done/m);
  expect(await corpgrid('schedules', 'delete', 'nightly')).toMatchObject({ code: 0 });
  expect(await corpgrid('schedules', 'delete', 'nightly')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('has no schedule nightly'),
  });
});

it('lists its bucket again for each run', async () => {
  await grid.client.setTenant('default', { allowHosts: [front.target] });
  await grid.client.setSecret('s3:grid', front.secret());
  const job = {
    version: 1,
    name: 'copy',
    shards: { each: 's3://grid/in/*' },
    run: 'cp {file} {name}.out',
    outputs: '*.out',
    out: 's3://grid/out',
  };
  const { folder } = await userFolder(grid, { 'job.json': JSON.stringify(job) });
  const client = await connect({ url: grid.url, key: grid.adminKey });
  await client.schedules.create('copies', path.join(folder, 'job.json'), { cron: RARELY });
  await front.put({ 'in/a': 'a' });
  await runOnce('copies');
  await front.put({ 'in/a': 'changed', 'in/b': 'b' });
  await runOnce('copies');
  expect(await front.texts('out/')).toMatchObject({ 'a.out': 'changed', 'b.out': 'b' });
  expect((await client.jobs.list()).flatMap(({ schedule, shards }) => (schedule?.name === 'copies' ? shards : []))).toEqual([2, 1]);
  await client.schedules.delete('copies');
  expect(await client.schedules.list()).toEqual([]);
});

it('runs on request in its own zone, reuses unchanged objects, and keeps only its last run', async () => {
  await grid.client.setTenant('default', { allowHosts: [front.target] });
  await grid.client.setSecret('s3:grid', front.secret());
  const job = {
    version: 1,
    name: 'zone',
    shards: { each: 's3://grid/new/*' },
    inputs: 'list',
    run: 'date +%z',
    out: 's3://grid/zoned/{date}',
  };
  const { corpgrid } = await userFolder(grid, { 'job.json': JSON.stringify(job), list: '1' });
  const { stderr } = await corpgrid(
    'schedules',
    'create',
    'zoned',
    'job.json',
    '--cron',
    `CRON_TZ=asia/tokyo ${RARELY}`,
    '--cache',
    '--keep',
    '1',
  );
  for (const text of ['today’s copy of list', 'no CORPGRID_DUE_AT', ', uploaded']) expect(stderr).toContain(text);
  expect((await corpgrid('schedules', 'pause', 'zoned')).stdout).toContain('paused');
  await front.put({ 'new/b': 'b' });
  expect(await corpgrid('schedules', 'run', 'zoned')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('a run of the schedule zoned'),
  });
  await front.put({ 'new/a': 'a' });
  const client = await connect({ url: grid.url, key: grid.adminKey });
  const second = await (await client.schedules.run('zoned'))[0]?.wait();
  expect(second).toMatchObject({ state: 'done', shards: 2, reused: 1 });
  const date = new Date((second?.schedule?.dueAt ?? 0) + 9 * 3_600_000).toISOString().slice(0, 10);
  expect(await front.texts(`zoned/${date}/`)).toMatchObject({ 'shard-000000': '+0900\n', 'shard-000001': '+0900\n' });
  await waitUntil('the first run is deleted', async () => (await client.schedules.get('zoned')).runs.length === 1);
  expect((await corpgrid('schedules', 'show', 'zoned')).stdout).toContain(second?.id.slice(0, 8));
  expect((await client.schedules.resume('zoned')).state).toBe('active');

  await grid.client.setTenant('default', { allowHosts: [] });
  expect(await corpgrid('schedules', 'run', 'zoned')).toMatchObject({ code: 1, stderr: expect.stringContaining('was refused') });
});

it('does not delete its last successful run, and reports the warnings of a run', async () => {
  await grid.client.setTenant('default', { allowHosts: [front.target] });
  const { folder, corpgrid } = await userFolder(grid);
  for (const run of ['echo 1 > lost.txt', 'false', 'false']) {
    await writeFile(
      path.join(folder, 'job.json'),
      JSON.stringify({ version: 1, name: 'kept', run, outputs: '*.csv', notify: `http://${front.target}/hook` }),
    );
    await corpgrid('schedules', 'create', 'kept', 'job.json', '--cron', RARELY, '--keep', '1', '--replace');
    await corpgrid('schedules', 'run', 'kept');
  }
  await waitUntil(
    'one run is deleted',
    async () => (await grid.client.schedule('kept')).runs.map(({ status }) => status).join() === 'failed,done',
  );
  expect((await grid.client.notices({})).at(-1)).toMatchObject({
    schedule: 'kept',
    warning: expect.stringContaining('no new or changed file matched'),
  });
});
