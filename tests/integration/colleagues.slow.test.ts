import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { mapBounded } from '#runtime/map-bounded.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { connect } from '#sdk/index.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid();
});
afterAll(() => grid.end());

async function person(name: string, tenant: string, role: 'admin' | 'submitter' = 'submitter') {
  const { key } = await grid.client.createKey({ name, tenant, role });
  const cli = (...args: string[]) => runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: key }, grid.folder);
  const client = createGridClient({ url: grid.url, key });
  async function submit(job: string, ...flags: string[]): Promise<string> {
    await cli('run', '--no-workdir', '--no-wait', '--memory', '64M', '--name', job, ...flags, '--', 'sleep', '3600');
    return (await client.jobs(1))[0]?.id ?? '';
  }
  return { cli, client, submit, sdk: await connect({ url: grid.url, key }) };
}

it('cancels no colleague’s job of the same name, and names the owner of one that it uses', async () => {
  const ann = await person('ann', 'names');
  const bob = await person('bob', 'names');
  const ofAnn = await ann.submit('train');
  const ofBob = await bob.submit('train');
  expect((await ann.cli('cancel', 'train')).stderr).toBe('');
  await ann.cli('cancel', 'train');
  expect(await ann.sdk.jobs.list({ mine: true, limit: 1 })).toMatchObject([{ id: ofAnn, state: 'cancelled' }]);
  expect(await ann.sdk.jobs.list({ by: 'bob' })).toMatchObject([{ id: ofBob, state: 'running' }]);
  await ann.client.deleteJob(ofAnn);
  expect((await ann.cli('cancel', 'train')).stderr).toContain('you have no job "train"');
  await grid.client.setTenant('names', { shareWork: true });
  expect(await ann.sdk.jobs.get('train')).toMatchObject({ id: ofBob, warnings: [expect.stringContaining('belongs to bob')] });
  expect((await ann.cli('cancel', 'train')).stderr).toContain('belongs to bob');
  expect((await ann.cli('delete', ofBob)).stderr).toContain('belongs to bob');
});

async function scheduleLine(): Promise<string[]> {
  await writeFile(path.join(grid.folder, 'job.yaml'), 'version: 1\nname: report\nrun: [echo]\nworkdir: false\n');
  return ['schedules', 'create', 'nightly', 'job.yaml', '--cron', '0 0 29 2 *'];
}

it('lists what a revoked key leaves, and ends its tokens and those of its sessions, which a sign-out keeps', async () => {
  const dan = await person('dan', 'leavers', 'admin');
  const job = await dan.submit('sweep');
  await dan.cli(...(await scheduleLine()));
  const code = (await dan.client.createSignInLink()).path.split(/[=#/]/).at(-1);
  const { key } = await dan.client.post<{ key: string }>('/api/sign-in', { code });
  const session = createGridClient({ url: grid.url, key });
  await session.createToken({ name: 'from the UI' });
  await session.post('/api/sign-out');
  await dan.client.createToken({ name: 'from the CLI' });
  await grid.client.createToken({ name: 'kept' });
  const { stdout } = await grid.corpgrid('keys', 'revoke', 'dan', '--all');
  expect(stdout).toMatch(/token .*from the UI.*\n.*from the CLI.*\n.*schedule nightly.*\n.*job sweep/);
  expect((await grid.client.tokens()).filter(({ issuedBy }) => issuedBy !== undefined)).toMatchObject([{ name: 'kept' }]);
  await grid.corpgrid(...(/ (cancel \w+)/.exec(stdout)?.[1]?.split(' ') ?? []));
  expect((await grid.client.job(job)).state).toBe('cancelled');
});

it('shows who fills the grid, to another tenant only as a sum, and names that cause when a call times out', async () => {
  const ann = await person('ann', 'physics');
  const cy = await person('cy', 'finance');
  const { device } = await grid.startAgent('server', { slots: 2 });
  await grid.client.post('/api/pools', { name: 'fixed', tenants: ['physics', 'finance'] });
  await grid.client.changePoolDevices('fixed', 'add', [device]);
  await grid.corpgrid('pools', 'set', 'fixed', '--make-room', 'off');
  const module = `import { ask, defineActor, protocol } from 'corpgrid/actors';
    export const echo = defineActor({ protocol: protocol('echo', { ping: ask() }), start: () => ({ ping: () => 'pong' }) });`;
  await writeFile(path.join(grid.folder, 'echo.js'), module);
  const deploy = ['deploy', 'echo.js', '--name', 'app', '--no-environment'];
  await cy.cli(...deploy);
  await ann.submit('sweep', '--array', '1-5');
  const longPoll = { timeout: 60_000, interval: 500 };
  await expect.poll(() => cy.sdk.usage.now(), longPoll).toEqual({ tenants: [], others: { running: 2, cores: 2, gpus: 0 } });
  expect(JSON.stringify(await cy.sdk.usage.now({ tenant: 'physics' }))).not.toMatch(/ann|physics/);
  expect((await grid.corpgrid('usage', '--now')).stdout).toMatch(/^ann +physics +2 +0 +2 /m);
  expect((await ann.sdk.usage.totals()).total.coreHours).toBeGreaterThan(0);
  const cause = /machines are full: behind the jobs of another tenant.*--make-room on/;
  const app = cy.sdk.deployments.get('app');
  await expect.poll(() => app.call('echo', 'x', 'ping', null, { timeoutMs: 500 }).catch(String), longPoll).toMatch(cause);
  await expect(cy.client.post('/api/deployments/app/echo/x/ping', { timeoutMs: 100 })).rejects.toThrow(cause);
  await grid.corpgrid('deployments', 'delete', 'app', '--tenant', 'finance');
  await ann.cli('pause', '--now', 'sweep');
  await expect.poll(() => ann.sdk.usage.now(), longPoll).toMatchObject({ tenants: [{ cores: 0, suspended: 2 }] });
  await expect.poll(() => grid.client.devices(), longPoll).toMatchObject([{ running: 0 }]);
});

it('says when the list of a revoked key’s jobs is cut', async () => {
  const { client } = await person('eve', 'many');
  const spec = { version: 1, name: 'waits', run: 'true', shards: { count: 1 }, constraints: { sites: ['nowhere'] } };
  const ids = Array.from({ length: 1_001 }, () => randomUUID());
  await mapBounded(ids, 4, (id) => client.post('/api/jobs', { id, spec }));
  const { stdout } = await grid.corpgrid('keys', 'revoke', 'eve');
  const [, route = ''] = /cut after the newest 1000 jobs.* GET (\S+)/.exec(stdout) ?? [];
  expect(await grid.client.get(route)).toMatchObject({ hasMoreJobs: true });
  await grid.client.control(ids.at(-1) ?? '', 'cancel');
  expect(await grid.client.get(route)).not.toHaveProperty('hasMoreJobs');
}, 240_000);
