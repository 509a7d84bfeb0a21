import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { expect } from 'vitest';

import type { DeviceActivity } from '#contract/api/history.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { connect, type Deployment } from '#sdk/index.ts';
import { writeTree } from '#tests/support/environments.ts';

import { type Check, type Decisions, isGone, lists, omits, shows, slow } from './decision.ts';
import { newKey } from './of-access.ts';
import type { Scene } from './scene.ts';

const OPEN = { shards: undefined, open: {} };

async function newJob({ admin, submission }: Scene, fields: object = {}, client = admin): Promise<string> {
  const { id } = await client.post<{ id: string }>('/api/jobs', submission(fields));
  await expect.poll(() => client.job(id)).toMatchObject({ state: 'running' });
  return id;
}

async function endedJob(scene: Scene, client = scene.admin): Promise<string> {
  return (await client.control(await newJob(scene, {}, client), 'cancel')).id;
}

export const OF_JOBS: Decisions = {
  async 'POST /api/jobs'({ submission, name }, decide) {
    const fields = { name: name() };
    return shows(`/api/jobs/${(await decide([], submission(fields))).id}`, { ...fields, finishedAt: null });
  },
  async 'POST /api/jobs/:id/pause'(scene, decide) {
    return shows(`/api/jobs/${(await decide([await newJob(scene)])).id}`, { state: 'paused' });
  },
  async 'POST /api/jobs/:id/suspend'(scene, decide) {
    const id = await newJob(scene, { run: ['sleep', '3600'], constraints: { excludeDevices: [scene.device('desk')] } });
    async function running(): Promise<unknown[]> {
      const { attempts } = await scene.admin.get<DeviceActivity>(`/api/devices/${scene.device('worker')}/activity`);
      return attempts.filter(({ job, suspended }) => job === id && !suspended);
    }
    await expect.poll(running).toHaveLength(1);
    await decide([id]);
    return [shows(`/api/jobs/${id}`, { state: 'paused' }), async () => expect(await running()).toEqual([])];
  },
  async 'POST /api/jobs/:id/resume'(scene, decide) {
    const { id } = await scene.admin.control(await newJob(scene), 'pause');
    await decide([id]);
    return shows(`/api/jobs/${id}`, { state: 'running' });
  },
  async 'POST /api/jobs/:id/cancel'(scene, decide) {
    return shows(`/api/jobs/${(await decide([await newJob(scene)])).id}`, { state: 'cancelled' });
  },
  async 'PUT /api/jobs/:id/priority'(scene, decide) {
    const change = { priority: scene.int(1, 100) };
    return shows(`/api/jobs/${(await decide([await newJob(scene)], change)).id}`, change);
  },
  async 'PUT /api/jobs/:id/time-limit'(scene, decide) {
    const [id, seconds] = [await newJob(scene, { publish: [8_888] }), scene.int(600, 6_000)];
    await decide([id], { seconds });
    return shows(`/api/jobs/${id}`, { timeLimitSeconds: seconds });
  },
  async 'POST /api/jobs/:id/close'(scene, decide) {
    const id = await newJob(scene, OPEN);
    await scene.admin.post(`/api/jobs/${id}/shards`, { first: 0, shards: [{ inputBase64: 'aGk=' }] });
    await decide([id], { shards: 1 });
    return shows(`/api/jobs/${id}`, { shards: 1, open: { closed: true } });
  },
  async 'POST /api/jobs/:id/retry'(scene, decide) {
    const id = randomUUID();
    await decide([await endedJob(scene)], { id });
    return shows(`/api/jobs/${id}`, { finishedAt: null });
  },
  async 'POST /api/jobs/:id/erase'(scene, decide) {
    const { id, orderedAt } = await decide<{ id: string; orderedAt: number }>([await endedJob(scene)]);
    return shows(`/api/erasures/${id}`, { orderedAt });
  },
  async 'DELETE /api/jobs/:id'(scene, decide) {
    const id = await endedJob(scene);
    await decide([id]);
    return isGone(`/api/jobs/${id}`);
  },
  async 'POST /api/old-jobs/delete'(scene, decide) {
    const { key, tenant } = await newKey(scene);
    const id = await endedJob(scene, createGridClient({ url: scene.grid.url, key }));
    await decide([], { tenant, finishedBefore: ((await scene.admin.job(id)).finishedAt ?? 0) + 1 });
    return isGone(`/api/jobs/${id}`);
  },
  async 'POST /api/tenants/:name/hand-over'(scene, decide) {
    const { key, tenant, name: from } = await newKey(scene);
    const { name: to } = await newKey(scene, tenant);
    const leaver = createGridClient({ url: scene.grid.url, key });
    const job = await newJob(scene, {}, leaver);
    await leaver.put('/api/schedules/nightly', scheduleOf(scene));
    await leaver.put('/api/deployments/shop', versionOf(scene));
    await leaver.put('/api/secrets/TOKEN', { value: 'a secret value' });
    await decide([tenant], { from, to });
    return [
      shows(`/api/jobs/${job}`, { submittedBy: to }),
      shows(`/api/schedules/nightly?tenant=${tenant}`, { key: { name: to } }),
      shows(`/api/deployments/shop?tenant=${tenant}`, { owner: to }),
      shows(`/api/secrets?tenant=${tenant}`, [{ owner: to }]),
    ];
  },
  // No connected device is a builder, so no build starts.
  async 'POST /api/environments'({ name }, decide) {
    const { build } = await decide<{ build: string }>([], { environment: { conda: [name()] }, platform: 'linux-x64' });
    return lists('/api/environments', { build });
  },
  async 'DELETE /api/environments/:id'({ admin, name }, decide) {
    const { build } = await admin.post<{ build: string }>('/api/environments', { environment: { conda: [name()] }, platform: 'linux-x64' });
    const { id } =
      (await admin.get<{ id: string; build: string }[]>('/api/environments')).find((one) => one.build === build) ?? expect.fail();
    await decide([id]);
    return omits('/api/environments', { id });
  },
};

const scheduleOf = ({ submission, int }: Scene) => ({ cron: `${int(0, 59)} 2 29 2 *`, jobs: [submission()] });

async function newSchedule(scene: Scene): Promise<string> {
  return (await scene.admin.put<{ name: string }>(`/api/schedules/${scene.name()}`, scheduleOf(scene))).name;
}

export const OF_SCHEDULES: Decisions = {
  async 'PUT /api/schedules/:name'(scene, decide) {
    const [name, order] = [scene.name(), scheduleOf(scene)];
    await decide([name], order);
    return shows(`/api/schedules/${name}`, { cron: order.cron, state: 'active' });
  },
  async 'PUT /api/schedules/:name/settings'(scene, decide) {
    const [name, change] = [await newSchedule(scene), { missed: 'skip', overlap: 'allow', keep: scene.int(1, 99) }];
    await decide([name], change);
    return shows(`/api/schedules/${name}`, change);
  },
  async 'POST /api/schedules/:name/run'(scene, decide) {
    const name = await newSchedule(scene);
    const { lastRun } = await decide<{ lastRun: { jobs: string[] } }>([name]);
    return shows(`/api/schedules/${name}`, { runs: [{ jobs: lastRun.jobs }] });
  },
  async 'POST /api/schedules/:name/pause'(scene, decide) {
    const name = await newSchedule(scene);
    await decide([name]);
    return shows(`/api/schedules/${name}`, { state: 'paused' });
  },
  async 'POST /api/schedules/:name/resume'(scene, decide) {
    const name = await newSchedule(scene);
    await scene.admin.post(`/api/schedules/${name}/pause`);
    await decide([name]);
    return shows(`/api/schedules/${name}`, { state: 'active' });
  },
  async 'DELETE /api/schedules/:name'(scene, decide) {
    const name = await newSchedule(scene);
    await decide([name]);
    return isGone(`/api/schedules/${name}`);
  },
};

/** No machine loads this version. */
const versionOf = ({ submission }: Scene) => submission({ ...OPEN, worker: {} });

async function newDeployment(scene: Scene): Promise<string> {
  return (await scene.admin.put<{ name: string }>(`/api/deployments/${scene.name()}`, versionOf(scene))).name;
}

const counterOf = (version: number): string => `
  import { ask, defineActor, protocol, tell } from 'corpgrid/actors';
  export const counters = defineActor({
    protocol: protocol('counter', { read: ask(), add: ask(), poison: tell() }),
    start(context, entity) {
      let total = entity.state ?? 0;
      const add = () => entity.save((total += 1));
      return { add, read: () => [${version}, total], poison() { if (${version} === 1) throw new Error('bad data'); return add(); } };
    },
  });`;

/** Deploys counters that run on the worker. Version 1 sets the message `poison` aside, and version 2 counts it. */
async function deploy({ grid }: Scene, name: string, version: number): Promise<Deployment> {
  const cwd = path.join(grid.folder, name);
  writeTree(cwd, { 'counter.mjs': counterOf(version) });
  const client = await connect({ url: grid.url, key: grid.adminKey });
  return client.deploy({ module: 'counter.mjs', name, cwd, environment: false, limits: { memoryMiB: 256 } });
}

/** A deployment of version 2 with one message that was set aside. */
async function poisoned(scene: Scene): Promise<{ name: string; number: number }> {
  const name = scene.name();
  const first = await deploy(scene, name, 1);
  await first.call('counter', 'a', 'poison');
  await expect.poll(() => first.setAside(), { timeout: 120_000 }).toHaveLength(1);
  const [aside] = await (await deploy(scene, name, 2)).setAside();
  return { name, number: aside?.number ?? 0 };
}

const reads =
  (name: string, version: number, total: number): Check =>
  async ({ admin }) =>
    expect(await admin.post(`/api/deployments/${name}/counter/a/read`, {})).toEqual({ reply: [version, total] });
const hasNothingAside = (name: string): Check => shows(`/api/deployments/${name}`, { setAside: 0 });

export const OF_DEPLOYMENTS: Decisions = {
  async 'PUT /api/deployments/:name'(scene, decide) {
    const [name, version] = [scene.name(), versionOf(scene)];
    await decide([name], version);
    return shows(`/api/deployments/${name}`, { versions: [{ id: version.id, state: 'loading' }] });
  },
  async 'PUT /api/deployments/:name/limits'(scene, decide) {
    const [name, limits] = [await newDeployment(scene), { entities: scene.int(0, 99), bytes: scene.int(0, 1e6) }];
    await decide([name], limits);
    return shows(`/api/deployments/${name}`, { limits });
  },
  async 'DELETE /api/deployments/:name'(scene, decide) {
    const name = await newDeployment(scene);
    await decide([name]);
    return isGone(`/api/deployments/${name}`);
  },
  'POST /api/deployments/:name/rollback': slow(async (scene, decide) => {
    const name = scene.name();
    for (const version of [1, 2]) await deploy(scene, name, version);
    await decide([name], {});
    return reads(name, 1, 0);
  }),
  'DELETE /api/deployments/:name/entities/:kind/:id': slow(async (scene, decide) => {
    const name = scene.name();
    await (await deploy(scene, name, 1)).call('counter', 'a', 'add');
    await decide([name, 'counter', 'a']);
    return reads(name, 1, 0);
  }),
  'PUT /api/deployments/:name/retry': slow(async (scene, decide) => {
    const { name } = await poisoned(scene);
    await decide([name]);
    return [hasNothingAside(name), reads(name, 2, 1)];
  }),
  'PUT /api/deployments/:name/retry/:number': slow(async (scene, decide) => {
    const { name, number } = await poisoned(scene);
    await decide([name, number]);
    return [hasNothingAside(name), reads(name, 2, 1)];
  }),
  'DELETE /api/deployments/:name/set-aside/:number': slow(async (scene, decide) => {
    const { name, number } = await poisoned(scene);
    await decide([name, number]);
    return [hasNothingAside(name), reads(name, 2, 0)];
  }),
};

function fileForm(model: string): FormData {
  const form = new FormData();
  form.set('purpose', 'batch');
  form.set(
    'file',
    new Blob([JSON.stringify({ custom_id: 'one', method: 'POST', url: '/v1/completions', body: { model, prompt: 'a' } })]),
    'in.jsonl',
  );
  return form;
}

/** The batch waits, because no machine can run the server of its model. */
async function batchOf({ admin, name, submission }: Scene): Promise<object> {
  const model = name();
  await admin.put(`/api/models/${model}/server`, { port: 8_000, spec: submission().spec });
  const { id } = await admin.post<{ id: string }>('/v1/files', fileForm(model));
  return { input_file_id: id, endpoint: '/v1/completions', completion_window: '24h' };
}

export const OF_BATCHES: Decisions = {
  async 'POST /v1/files'({ name }, decide) {
    return shows(`/v1/files/${(await decide([], fileForm(name()))).id}`, { purpose: 'batch' });
  },
  async 'DELETE /v1/files/:id'({ admin, name }, decide) {
    const { id } = await admin.post<{ id: string }>('/v1/files', fileForm(name()));
    await decide([id]);
    return isGone(`/v1/files/${id}`);
  },
  async 'POST /v1/batches'(scene, decide) {
    const order = await batchOf(scene);
    return shows(`/v1/batches/${(await decide([], order)).id}`, { ...order, cancelling_at: null });
  },
  async 'POST /v1/batches/discard'(_scene, decide) {
    const body = { requests: [randomUUID().replaceAll('-', '')] };
    const revised = await decide([], body);
    return async ({ admin }) => expect(await admin.post('/v1/batches/revisions', body)).toEqual(revised);
  },
  async 'POST /v1/batches/:id/cancel'(scene, decide) {
    const { id } = await scene.admin.post<{ id: string }>('/v1/batches', await batchOf(scene));
    await decide([id]);
    return shows(`/v1/batches/${id}`, { status: expect.stringMatching(/^cancel/) });
  },
};
