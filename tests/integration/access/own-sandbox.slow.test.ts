import { randomUUID } from 'node:crypto';
import { globSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import OpenAI, { toFile } from 'openai';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import type { ScheduleSummary } from '#contract/schedules/schedules.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import { type Grid, type GridOptions, startGrid, WITHOUT_NAMESPACES } from '#tests/support/grid.ts';
import { hubModel } from '#tests/support/hub-models.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { SILENT_WAV, WHISPER_TINY } from '#tests/support/speech/recordings.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Whose work runs in the sandbox grade `own`, with real agents under a filter that forbids namespaces. */

const JOB = { version: 1, name: 'job', run: ['true'], shards: { count: 1 } };
const ONLY_ADMINS = /grade "own", which runs only what an admin’s key submits.*corpgrid doctor/;
const FORBIDDEN = { code: 'FORBIDDEN', message: expect.stringContaining('grade "own"') };

const ENTITY = `import { ask, defineActor, protocol } from 'corpgrid/actors';
export const echo = defineActor({ protocol: protocol('echo', { say: ask() }), start: () => ({ say: (word) => word }) });`;

async function submit(client: GridClient, fields: object = {}): Promise<string> {
  return ((await client.post('/api/jobs', { id: randomUUID(), spec: { ...JOB, ...fields } })) as JobSummary).id;
}

async function expectWait({ client }: Grid, id: string, lack: RegExp): Promise<void> {
  await expect.poll(async () => (await client.job(id)).waiting?.lacks?.map(({ text }) => text).join()).toMatch(lack);
}

const expectDone = ({ client }: Grid, id: string) => expect.poll(async () => (await client.job(id)).state).toBe('done');

async function gridOfTest(options: GridOptions): Promise<Grid> {
  const grid = await startGrid(options);
  onTestFinished(() => grid.end());
  return grid;
}

describe('the local agent', () => {
  let grid: Grid;
  let submitter: GridClient;
  let key: string;
  beforeAll(async () => {
    grid = await startGrid({ withAgent: true, wrapper: WITHOUT_NAMESPACES });
    ({ key } = (await grid.client.post('/api/keys', { name: 'colleague', tenant: 'default', role: 'submitter' })) as { key: string });
    submitter = createGridClient({ url: grid.url, key });
    // Otherwise the submitter could not touch an admin's work in any grade.
    await grid.client.setTenant('default', { shareWork: true });
  });
  afterAll(() => grid.end());

  it('runs an admin’s command, and the banner, the summary and the devices name the grade', async () => {
    const NAMED = /sandbox grade "own".*corpgrid doctor/;
    const ran = await grid.corpgrid('run', '--no-workdir', '--', 'echo', 'ran');
    expect(ran).toEqual({ code: 0, stdout: 'ran\n', stderr: expect.stringMatching(NAMED) });
    expect(grid.coordinator.output()).toMatch(/sandbox grade "own".*\n.*full sandbox does not work.*\n +To get it, /);
    expect((await grid.corpgrid('devices')).stdout).toMatch(NAMED);
    expect(await grid.client.devices()).toMatchObject([{ sandbox: 'weak', ownSandbox: { serves: 'admins' } }]);
  });

  it('runs no command or build of a submitter or another tenant, and no job that demands a better grade', async () => {
    await expectWait(grid, await submit(submitter), ONLY_ADMINS);
    await expectWait(grid, await submit(grid.client, { tenant: 'lab' }), ONLY_ADMINS);
    await expectWait(grid, await submit(grid.client, { resources: { sandbox: 'limited' } }), /weaker sandbox/);
    await expect(submit(submitter, { byAdmin: true })).rejects.toMatchObject({ code: 'BAD_SPEC' });
    const id = await submit(submitter, { environment: { conda: ['jq'] } });
    const build = async (): Promise<string> => (await submitter.job(id)).environment?.build ?? '';
    await expect.poll(build).not.toBe('');
    await expectWait(grid, await build(), ONLY_ADMINS);
  });

  it('gives a submitter’s waiting job the environment that an admin has built, and still does not run it', async () => {
    const fields = { environment: { conda: ['zlib'] } };
    const id = await submit(submitter, fields);
    const environment = async () => (await submitter.job(id)).environment;
    await expect.poll(environment).toHaveProperty('build');
    expect(await followJob(grid.client, await submit(grid.client, fields))).toMatchObject({ state: 'done' });
    await expect.poll(environment).toHaveProperty('hash');
    await expectWait(grid, id, ONLY_ADMINS);
  });

  it('refuses a submitter’s transcription with the cause and the remedy', async () => {
    expect(await grid.corpgrid('models', 'pull', await hubModel(WHISPER_TINY), '--name', 'whisper')).toMatchObject({ code: 0 });
    const { audio } = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: key, maxRetries: 0 });
    const file = await toFile(SILENT_WAV, 'meeting.wav');
    await expect(audio.transcriptions.create({ model: 'whisper', file })).rejects.toThrow(ONLY_ADMINS);
  });

  it('runs a retry only if admins have submitted both jobs', async () => {
    const retry = async (client: GridClient, id: string) =>
      ((await client.post(`/api/jobs/${id}/retry`, { id: randomUUID() })) as JobSummary).id;
    const [failed, cancelled] = [await submit(grid.client, { run: ['false'] }), await submit(submitter)];
    await submitter.post(`/api/jobs/${cancelled}/cancel`, {});
    await expect.poll(async () => (await grid.client.job(failed)).state).toBe('failed');
    await expectWait(grid, await retry(submitter, failed), ONLY_ADMINS);
    await expectWait(grid, await retry(grid.client, cancelled), ONLY_ADMINS);
    const again = await retry(grid.client, failed);
    await expect.poll(async () => (await grid.client.job(again)).counts.failed).toBe(1);
  });

  it('runs a schedule only while its key is an admin’s', async () => {
    async function runOf(author: GridClient): Promise<string> {
      await author.put('/api/schedules/yearly', { cron: '@yearly', replace: true, jobs: [{ id: randomUUID(), spec: JOB }] });
      return ((await grid.client.post('/api/schedules/yearly/run', {})) as ScheduleSummary).lastRun?.jobs[0] ?? '';
    }
    await expectDone(grid, await runOf(grid.client));
    await expectWait(grid, await runOf(submitter), ONLY_ADMINS);
  });

  it('lets no submitter add to an admin’s open job, or enter its shard', async () => {
    const id = await submit(grid.client, { run: ['sh'], shards: undefined, open: {} });
    const shard = { inputBase64: btoa('exec sleep 600') };
    await expect(submitter.post(`/api/jobs/${id}/shards`, { first: 0, shards: [shard] })).rejects.toMatchObject(FORBIDDEN);
    await expect(submitter.post(`/api/jobs/${id}/calls`, { id: '0', shard, waitMs: 0 })).rejects.toMatchObject(FORBIDDEN);
    await grid.client.post(`/api/jobs/${id}/shards`, { first: 0, shards: [shard] });
    await expect
      .poll(() => submitter.post(`/api/jobs/${id}/exec`, { command: ['true'] }).catch((error: unknown) => error))
      .toMatchObject(FORBIDDEN);
    await grid.client.post(`/api/jobs/${id}/cancel`, {});
  });

  it('runs the entities of an admin for every caller, and none of a submitter', async () => {
    const folder = await temporaryFolder('entities');
    await writeFile(path.join(folder, 'echo.mjs'), ENTITY);
    const as = (user: string, ...args: string[]) => runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: user }, folder);
    const deploy = (user: string) => as(user, 'deploy', 'echo.mjs', '--name', 'echo', '--no-environment');
    expect(await deploy(grid.adminKey)).toMatchObject({ code: 0, stderr: expect.any(String) });
    expect(await as(key, 'deployments', 'call', 'echo', 'echo', 'one', 'say', '7')).toMatchObject({ code: 0, stdout: '7\n' });
    const deploying = deploy(key);
    await expect.poll(async () => (await as(key, 'deployments', 'show', 'echo')).stdout).toMatch(ONLY_ADMINS);
    await grid.corpgrid('deployments', 'delete', 'echo');
    expect((await deploying).code).not.toBe(0);
  });

  it('keeps a job from the grid’s files, and gives it its secrets', async () => {
    const script = 'head -qc 1 $FILES; echo $TOKEN | wc -c';
    const files = globSync(`${grid.folder}/**/*{key,password,.pem,PG_VERSION}*`);
    expect(files).not.toEqual([]);
    await grid.client.put('/api/secrets/TOKEN', { value: 'hunter2hunter2' });
    const ran = await grid.corpgrid(
      'run',
      '--clean',
      '--no-workdir',
      '--secret',
      'TOKEN',
      '--env',
      `FILES=${files.join(' ')}`,
      '--',
      'sh',
      '-c',
      script,
    );
    expect(ran, ran.stderr).toMatchObject({ code: 0, stdout: '15\n', stderr: expect.stringContaining('Permission denied') });
  });

  it('refuses an image with the reason', async () => {
    const refused = await grid.corpgrid('run', '--no-workdir', '--image', 'debian:12', '--', 'true');
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringMatching(/grade "own", which cannot .* image[^]*corpgrid doctor/) });
  });

  it('gives the sandbox as the reason why a job waits', async () => {
    const id = await submit(submitter);
    await expectWait(grid, id, ONLY_ADMINS);
    expect((await submitter.job(id)).waiting?.reason).toBe('sandbox');
  });
});

it('behind a proxy the local agent does not have the grade by default', async () => {
  const grid = await gridOfTest({ withAgent: true, wrapper: WITHOUT_NAMESPACES, more: ['--trust-proxy', '127.0.0.1'] });
  await expectWait(grid, await submit(grid.client), /forbids the sandbox|fails its self-test/);
  expect(grid.coordinator.output()).toMatch(/Commands and functions are off[^]*`--sandbox own`/);
});

it('another agent gets commands only while its pool has a single tenant', async () => {
  const grid = await gridOfTest({});
  await grid.startAgent('container', { own: true });
  await expectDone(grid, await submit(grid.client));

  const running = await submit(grid.client, { run: ['sleep', '600'] });
  const attempts = async () => (await grid.client.devices())[0]?.running;
  await expect.poll(async () => [(await grid.client.job(running)).counts.leased, await attempts()]).toEqual([1, 1]);
  await grid.client.put('/api/tenants/lab', {});
  expect(await grid.corpgrid('pools', 'set', 'own', '--tenants', 'default,lab')).toMatchObject({ code: 0 });
  await expectWait(grid, running, /only in a pool of a single tenant.*corpgrid pools create/);
  expect(await attempts()).toBe(0);
  await grid.corpgrid('pools', 'set', 'own', '--tenants', 'default');
  await expect.poll(attempts).toBe(1);
});
