import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import type { Role } from '#contract/api/access.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { connect } from '#sdk/index.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** What two colleagues, a viewer and an admin may do with secrets, schedules, batches and deployments. */

const MARKER = 'marker-of-ann';
const FORBIDDEN = { code: 'FORBIDDEN' };
const SOON = { timeout: 60_000, interval: 50 };

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid({ withAgent: true });
});
afterAll(() => grid.end());

async function team(tenant: string) {
  async function person(name: string, role: Role) {
    const { id, key } = await grid.client.createKey({ name, tenant, role });
    const client = createGridClient({ url: grid.url, key });
    const send = (method: string, route: string, body?: FormData) =>
      fetch(grid.url + route, { method, headers: { authorization: `Bearer ${key}` }, ...(body && { body }) });
    return { ...client, id, send, sdk: await connect({ url: grid.url, key }) };
  }
  const [ann, bob] = [await person('ann', 'submitter'), await person('bob', 'submitter')];
  return { ann, bob, viewer: await person('vera', 'viewer'), admin: await person('adam', 'admin') };
}
type Member = Awaited<ReturnType<typeof team>>['ann'];

const PRINTS_TOKEN = { version: 1, name: 'prints', run: `printf %s "$TOKEN" # ${MARKER}`, shards: { count: 1 }, secrets: ['TOKEN'] };

async function outputOf(member: Member, id: string): Promise<string> {
  await expect.poll(async () => (await member.job(id)).state, SOON).toBe('done');
  return (await member.send('GET', `/api/jobs/${id}/shards/0/output`)).text();
}

async function submit(member: Member, more = {}): Promise<string> {
  const id = randomUUID();
  await member.post('/api/jobs', { id, spec: { ...PRINTS_TOKEN, ...more } });
  return id;
}

const tokenOf = async (member: Member): Promise<string> => outputOf(member, await submit(member));

function schedule(member: Member, replace = false): Promise<unknown> {
  return member.put('/api/schedules/nightly', { cron: '0 0 29 2 *', replace, jobs: [{ id: randomUUID(), spec: PRINTS_TOKEN }] });
}

async function batch(member: Member): Promise<{ file: string; id: string }> {
  const form = new FormData();
  form.set('purpose', 'batch');
  form.set('file', new Blob([MARKER]), 'in.jsonl');
  const { id: file } = (await (await member.send('POST', '/v1/files', form)).json()) as { id: string };
  const order = { input_file_id: file, endpoint: '/v1/chat/completions', completion_window: '24h' };
  return { file, id: (await member.post<{ id: string }>('/v1/batches', order)).id };
}

async function deploy(member: Member, comment = '') {
  const module = `import { ask, defineActor, protocol } from 'corpgrid/actors';
    export const echo = defineActor({ protocol: protocol('echo', { token: ask() }), start: () => ({ token: () => process.env.TOKEN }) }); // ${comment}`;
  await writeFile(path.join(grid.folder, 'echo.js'), module);
  const options = { module: 'echo.js', cwd: grid.folder, environment: false, limits: { memoryMiB: 256 } } as const;
  return member.sdk.deploy({ ...options, name: 'app', secrets: ['TOKEN'] });
}

it('gives each person their own secret before a shared one, which only its owner and admins replace', async () => {
  const { ann, bob, viewer, admin } = await team('secrets');
  await ann.setSecret('TOKEN', 'of ann');
  for (const other of [bob, admin]) await expect(submit(other)).rejects.toThrow('has no secret TOKEN');
  await expect(bob.deleteSecret('TOKEN')).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await expect(bob.deleteSecret('TOKEN', undefined, 'ann')).rejects.toMatchObject(FORBIDDEN);
  await expect(bob.setSecret('TOKEN', 'of bob', undefined, { owner: 'ann' })).rejects.toMatchObject(FORBIDDEN);
  await expect(viewer.secrets()).rejects.toMatchObject(FORBIDDEN);

  await ann.setSecret('TOKEN', 'shared', undefined, { shared: true });
  await ann.setSecret('TOKEN', 'rotated');
  expect(await tokenOf(bob)).toBe('rotated');
  await expect(bob.setSecret('TOKEN', 'of bob', undefined, { shared: true })).rejects.toMatchObject(FORBIDDEN);
  await expect(bob.deleteSecret('TOKEN')).rejects.toMatchObject(FORBIDDEN);
  await expect(bob.setSecret('TOKEN', 'rotated by bob')).rejects.toMatchObject({ fix: expect.stringMatching(/with --no-shared$/) });
  await bob.setSecret('TOKEN', 'of bob', undefined, { shared: false });
  const bucket = 'AWS_ENDPOINT_URL=https://s3.example\nAWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b';
  await admin.setSecret('s3:*', bucket, undefined, { shared: true });
  await expect(bob.setSecret('s3:results', bucket, undefined, { shared: true })).rejects.toMatchObject(FORBIDDEN);
  await admin.deleteSecret('s3:*');
  expect(await grid.client.setSecret('TOKEN', 'by an admin', 'secrets')).toMatchObject({ owner: 'ann', shared: true });
  expect(await Promise.all([tokenOf(ann), tokenOf(bob)])).toEqual(['by an admin', 'of bob']);
  await admin.deleteSecret('TOKEN', undefined, 'bob');
  expect(await bob.secrets()).toMatchObject([{ owner: 'ann' }]);
});

it('shows a colleague only the timing of a schedule, and nothing of a batch, until the tenant shares its work', async () => {
  const { ann, bob, viewer, admin } = await team('schedules');
  await ann.setSecret('TOKEN', 'of ann');
  await bob.setSecret('TOKEN', 'of bob');
  await schedule(ann);
  expect(await bob.schedule('nightly')).toMatchObject({ cron: '0 0 29 2 *', state: 'active', key: { name: 'ann' }, steps: [] });
  for (const reader of [ann, viewer, admin]) expect(JSON.stringify(await reader.schedule('nightly'))).toContain(MARKER);
  for (const refused of [
    () => schedule(bob, true),
    () => bob.changeSchedule('nightly', { cron: '@daily' }),
    () => bob.deleteSchedule('nightly'),
    ...(['run', 'pause', 'resume'] as const).map((action) => () => bob.controlSchedule('nightly', action)),
  ])
    await expect(refused()).rejects.toMatchObject(FORBIDDEN);
  const { lastRun } = await admin.controlSchedule('nightly', 'run');
  expect(await outputOf(ann, lastRun?.jobs[0] ?? '')).toBe('of ann');
  expect(JSON.stringify([await bob.schedule('nightly'), await bob.schedules()])).not.toContain(MARKER);

  const { file, id } = await batch(ann);
  const reads = [`/v1/files/${file}`, `/v1/files/${file}/content`, `/v1/batches/${id}`];
  const statuses = (member: Member) => Promise.all(reads.map(async (route) => (await member.send('GET', route)).status));
  expect(await Promise.all([ann, admin, bob, viewer].map(statuses))).toEqual([200, 200, 404, 403].map((n) => [n, n, n]));
  expect([await bob.get('/v1/files'), await bob.get('/v1/batches')]).toMatchObject([{ data: [] }, { data: [] }]);
  expect((await bob.send('DELETE', `/v1/files/${file}`)).status).toBe(404);
  expect((await bob.send('POST', `/v1/batches/${id}/cancel`)).status).toBe(404);

  await bob.deleteSecret('TOKEN');
  await grid.client.setTenant('schedules', { shareWork: true });
  expect(await statuses(bob)).toEqual([200, 200, 200]);
  expect(await tokenOf(bob)).toBe('of ann');
  await schedule(bob, true);
  await ann.deleteSchedule('nightly');
  expect(await bob.setSecret('OTHER', 'first')).toMatchObject({ shared: true });
  await ann.setSecret('OTHER', 'second');
  await expect(ann.setSecret('PRIVATE', 'of ann', undefined, { shared: false })).rejects.toMatchObject({ code: 'CONFLICT' });
  expect((await bob.secrets()).filter(({ name }) => name === 'OTHER')).toMatchObject([{ updatedBy: 'ann' }]);
});

it('lets colleagues only call a deployment, and an admin hand over all work of someone who leaves', async () => {
  const { ann, bob, viewer, admin } = await team('leavers');
  await ann.setSecret('TOKEN', 'of ann');
  for (const member of [ann, bob]) await member.setSecret('BOTH', 'a value');
  await admin.setSecret('TEAM', 'shared', undefined, { shared: true });
  await ann.setSecret('TEAM', 'of ann', undefined, { shared: false });
  await deploy(ann);
  await deploy(admin, 'bytes that only the admin has uploaded');
  const app = bob.sdk.deployments.get('app');
  expect(await app.call('echo', 'x', 'token')).toBe('of ann');
  expect(await app.status()).toMatchObject({ owner: 'ann', version: 2 });
  await expect(deploy(bob)).rejects.toMatchObject(FORBIDDEN);
  const request = async (member: Member, line: string) => {
    const [method = '', route = ''] = line.split(' ');
    return (await member.send(method, `/api/deployments/app${route}`)).status;
  };
  const reads = ['GET /logs', 'GET /set-aside', 'GET /entities'];
  const changes = ['DELETE', 'POST /rollback', 'PUT /retry', 'PUT /retry/1', 'DELETE /set-aside/1', 'DELETE /entities/echo/x'];
  for (const line of [...reads, 'GET /entities/echo/x', ...changes]) expect([line, await request(bob, line)]).toEqual([line, 403]);
  for (const reader of [ann, viewer, admin]) for (const line of reads) expect(await request(reader, line)).toBe(200);

  await schedule(ann);
  const { file } = await batch(ann);
  const blocker = await submit(ann, { constraints: { sites: ['nowhere'] } });
  const waiting = await submit(ann, { needs: [blocker], when: 'always' });
  await grid.client.revokeKey(ann.id);
  await expect(bob.handOver('leavers', { from: 'ann', to: 'bob' })).rejects.toMatchObject(FORBIDDEN);
  await expect(admin.handOver('leavers', { from: 'ann', to: 'vera' })).rejects.toThrow('no valid submitter or admin key');
  const { stdout } = await grid.corpgrid('keys', 'hand-over', 'ann', '--to', 'bob', '--tenant', 'leavers', '--json');
  expect(JSON.parse(stdout)).toMatchObject({
    schedules: 1,
    deployments: 1,
    batches: 1,
    files: 1,
    secrets: 1,
    keptSecrets: ['BOTH', 'TEAM'],
  });
  expect(JSON.stringify(await admin.events({ tenant: 'leavers' }))).toMatch(/hand-over.*"to":"bob"/);

  await bob.control(blocker, 'cancel');
  expect(await outputOf(bob, waiting)).toBe('of ann');
  expect(await outputOf(bob, (await bob.controlSchedule('nightly', 'run')).lastRun?.jobs[0] ?? '')).toBe('of ann');
  expect(await (await bob.send('GET', `/v1/files/${file}/content`)).text()).toBe(MARKER);
  expect(await app.rollback()).toMatchObject({ owner: 'bob', version: 3 });
  expect(await app.call('echo', 'x', 'token')).toBe('of ann');
  expect(await bob.post('/api/deployments/app/rollback', { version: 2 })).toMatchObject({ owner: 'bob' });
});
