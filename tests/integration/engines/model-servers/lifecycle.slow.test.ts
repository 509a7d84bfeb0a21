import { afterAll, beforeAll, expect, it } from 'vitest';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { connect } from '#sdk/index.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { type ServedModel, servedModel } from './served-model.ts';

/** A scripted server in real sandboxes. The tests continue one another. */

const HERE = import.meta.dirname;
const POLL = { timeout: 60_000, interval: 200 };
const echoing = (word: string): string[] => ['--input', 'echo-server.py', '--', 'python3', 'echo-server.py', word];

let grid: Grid;
let agent: AgentProcess;
let echo: ServedModel;
beforeAll(async () => {
  grid = await startGrid();
  agent = await grid.startAgent('first', { slots: 2 });
  echo = servedModel(grid, 'echo');
  await echo.serve(HERE, ...echoing('one'));
});
afterAll(() => grid.end());

const keyOf = async (tenant: string, role: 'submitter' | 'viewer' = 'submitter') =>
  (await grid.client.createKey({ name: `${tenant} ${role}`, tenant, role })).key;

it('lists the model before it runs, and starts one job for twenty requests', async () => {
  expect(await grid.client.get('/v1/models')).toMatchObject({ data: [{ id: 'echo' }] });
  expect(await echo.jobs()).toEqual([]);
  expect(await echo.report()).toMatchObject({ isNew: true });
  expect((await grid.corpgrid('models')).stdout).not.toContain('32768');
  const prompts = Array.from({ length: 20 }, (_, n) => String(n));
  expect(await Promise.all(prompts.map((prompt) => echo.ask(prompt)))).toEqual(prompts.map((prompt) => `one ${prompt}`));
  expect(await echo.jobs()).toHaveLength(1);
  expect((await grid.corpgrid('models')).stdout).toContain(`echo is ready as job ${await echo.job()}`);
});

it('answers another tenant in all APIs, and counts its tokens', async () => {
  const client = createGridClient({ url: grid.url, key: await keyOf('sales') });
  const messages = [{ role: 'user', content: 'secret' }];
  const requests = {
    '/v1/responses': { input: 'secret' },
    '/v1/messages': { messages, max_tokens: 9 },
    '/api/chat': { messages, stream: false },
  };
  for (const [route, body] of Object.entries(requests))
    expect(JSON.stringify(await client.post(route, { model: 'echo', ...body }))).toContain('one secret');
  await expect.poll(async () => JSON.stringify(await client.get('/api/usage')), POLL).toContain('"promptTokens":15');
});

it.each(['default', 'sales'])('hides the replica from a submitter of the tenant %s', async (tenant) => {
  const [job, key] = [await echo.job(), await keyOf(tenant)];
  const client = createGridClient({ url: grid.url, key });
  expect((await client.model('echo')).server).toEqual({ state: 'ready' });
  for (const route of ['jobs', 'devices', `devices/${agent.device}`, 'models'])
    expect(JSON.stringify(await client.get(`/api/${route}`)), route).not.toContain(job);
  for (const id of [job, job.toUpperCase()])
    for (const route of ['', '/spec', '/logs', '/shards', '/results', '/why'])
      await expect(client.get(`/api/jobs/${id}${route}`), route).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await expect(client.post(`/api/jobs/${job}/cancel`, {})).rejects.toMatchObject({ code: 'NOT_FOUND' });
  expect((await runCorpgrid(['exec', job, '--', 'true'], { CORPGRID_URL: grid.url, CORPGRID_KEY: key })).stderr).toMatch(/no job/);
  await expect.poll(async () => (await grid.corpgrid('logs', job, '--stdout')).stdout, POLL).toContain('secret');
});

it('gives a request without output to the next server', async () => {
  expect(await echo.ask('die')).toBe('one die');
  expect(await echo.jobs()).toMatchObject([{ state: 'running' }, { state: 'failed' }]);
});

it('names an ended replica in the history of its device and in the storage report only to admins', async () => {
  const [, { id }] = await echo.jobs();
  const history = `/api/devices/${agent.device}/history`;
  await expect.poll(async () => JSON.stringify(await grid.client.get(history)), POLL).toContain(id);
  for (const role of ['submitter', 'auditor'] as const) {
    const client = createGridClient({ url: grid.url, key: (await grid.client.createKey({ name: role, tenant: 'default', role })).key });
    for (const route of [history, '/api/storage']) expect(JSON.stringify(await client.get(route)), route).not.toContain(id);
  }
});

it('keeps the replica when the coordinator restarts', async () => {
  const job = await echo.job();
  await grid.coordinator.kill();
  await grid.restartCoordinator();
  expect(await echo.ask('again')).toBe('one again');
  expect((await echo.jobs())[0]).toMatchObject({ id: job, state: 'running' });
});

it('answers after the agent restarts, with one job', async () => {
  await agent.kill();
  agent = await grid.startAgent('first', { slots: 2 });
  expect(await echo.ask('back')).toBe('one back');
  await expect.poll(async () => (await echo.jobs()).filter(({ state }) => state === 'running'), POLL).toHaveLength(1);
});

it('keeps an unchanged server, and lets a replaced one finish its reply', async () => {
  const job = await echo.job();
  await echo.serve(HERE, ...echoing('one'));
  expect(await echo.job()).toBe(job);
  const rest = await echo.begin('hold');
  await echo.serve(HERE, ...echoing('two'));
  const next = echo.ask('new');
  await grid.corpgrid('exec', job, '--', 'sh', '-c', 'touch ~/go');
  expect(JSON.stringify(await rest())).toContain(' hold');
  expect(await next).toBe('two new');
  expect(await grid.client.job(job)).toMatchObject({ state: 'cancelled' });
});

it('shows an admin the log of a failed start, and does not start again, also after a restart', async () => {
  const sdk = await connect({ url: grid.url, key: grid.adminKey });
  await sdk.models.serve('broken', { port: 8_000, run: ['sh', '-c', 'echo out of memory >&2; exit 3'] });
  const broken = servedModel(grid, 'broken', await keyOf('sales'));
  for (let n = 0; n < 3; n++) await expect(broken.ask('hi')).rejects.toThrow(/^(?!.*out of memory).*its server has failed/);
  expect(await broken.jobs()).toHaveLength(1);
  expect((await grid.corpgrid('models')).stdout).toContain('| out of memory');
  expect((await grid.corpgrid('models', 'load', 'broken', '--wait')).stderr).toContain('out of memory');
  await grid.coordinator.kill();
  await grid.restartCoordinator();
  await expect(broken.ask('hi')).rejects.toThrow(/its server has failed.*try again in \d+ s/);
  expect(await broken.jobs()).toHaveLength(2);
  expect((await grid.corpgrid('models')).stdout).toContain('| out of memory');
  await broken.serve(HERE, '--start-timeout', '1s', '--', 'sleep', '600');
  expect((await grid.corpgrid('models', 'load', 'broken', '--wait')).stderr).toContain('not ready on port 8000 after 1 s');
  await sdk.models.remove('broken');
});

it('fails a server that closes its port while its command continues', async () => {
  const wrapped = servedModel(grid, 'wrapped');
  await wrapped.serve(HERE, '--tenant', 'sales', '--input', 'echo-server.py', '--', 'sh', '-c', 'python3 echo-server.py in; sleep 600');
  expect(await wrapped.ask('die')).toBe('in die');
  expect(await wrapped.jobs()).toMatchObject([{ state: 'running', tenant: 'sales' }, { state: 'failed' }]);
  await grid.client.deleteModel('wrapped');
});

it('adds a replica for a queue', async () => {
  const second = await grid.startAgent('second');
  await grid.client.configureModel('echo', { sequences: 1 });
  await echo.exec('rm -f ~/go');
  const job = await echo.job();
  const rest = await echo.begin('hold');
  expect(await Promise.all(['a', 'b', 'c'].map((prompt) => echo.ask(prompt)))).toEqual(['two a', 'two b', 'two c']);
  expect((await grid.client.model('echo')).replicas).toHaveLength(2);
  await grid.corpgrid('exec', job, '--', 'sh', '-c', 'touch ~/go');
  await rest();
  await second.stop();
});

it('starts a working server again at once, although a further replica has failed', async () => {
  const second = await grid.startAgent('second');
  const picky = servedModel(grid, 'picky');
  await grid.client.modelAction('echo', 'unload');
  await echo.untilNoJob();
  // The home folder of each machine counts its starts, and only a third one is answered.
  const script = 'echo >> ~/starts; test $(wc -l < ~/starts) -ge 3 && python3 echo-server.py picky';
  await picky.serve(HERE, '--input', 'echo-server.py', '--', 'sh', '-c', script);
  const load = (device: string) => grid.corpgrid('models', 'load', 'picky', '--device', device, '--wait');
  for (const code of [1, 1, 0]) expect(await load(agent.device)).toMatchObject({ code });
  await load(second.device);
  await expect.poll(picky.report, POLL).toMatchObject({ state: 'ready', failure: { retryAt: expect.any(Number) } });
  await grid.client.modelAction('picky', 'unload');
  await picky.untilNoJob();
  await expect.poll(picky.report, POLL).toMatchObject({ state: 'stopped' });
  await second.stop();
  expect(await picky.ask('hi')).toBe('picky hi');
  await grid.client.deleteModel('picky');
});

it('gives a replica no request of a tenant that its machine’s pool excludes', async () => {
  await grid.client.post('/api/pools', { name: 'closed', tenants: ['default'] });
  expect(await grid.corpgrid('pools', 'add', 'closed', agent.device)).toMatchObject({ code: 0 });
  await expect(servedModel(grid, 'echo', await keyOf('sales')).ask('hi')).rejects.toThrow(/no connected machine/);
  expect(await echo.ask('hi')).toBe('two hi');
});

it('ends the jobs of a removed model', async () => {
  expect(await grid.corpgrid('models', 'rm', 'echo')).toMatchObject({ code: 0 });
  await echo.untilNoJob();
  await expect(echo.ask('hi')).rejects.toMatchObject({ status: 404 });
});
