import { existsSync } from 'node:fs';
import path from 'node:path';

import { expect } from 'vitest';

import { toHex } from '#contract/hex.ts';
import type { WhyPending } from '#contract/jobs/why-pending.ts';
import { rotateBytes } from '#contract/receipts/former-keys.ts';
import { fingerprint } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { wordCount } from '#tests/integration/gateway/visitors.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { type Check, type Decisions, isGone, lists, omits, on, refusesToken, shows } from './decision.ts';
import { OWN_MODEL, type Scene } from './scene.ts';

const newPool = async ({ admin, name }: Scene): Promise<string> => (await admin.createPool({ name: name(), tenants: ['default'] })).name;

async function newModel({ admin, name, modelFile }: Scene, seed?: number): Promise<{ name: string; sha256: string }> {
  const order = { name: name(), file: await modelFile(seed) };
  await admin.post('/api/models', order);
  return { name: order.name, sha256: order.file.sha256 };
}

async function submitTo({ admin, device }: Scene, name: 'worker' | 'desk'): Promise<string> {
  const { id, spec } = await wordCount(admin, ['some words'], 1);
  await admin.submit({ id, spec: { ...spec, constraints: { excludeDevices: [device(name === 'desk' ? 'worker' : 'desk')] } } });
  return id;
}

export const OF_DEVICES: Decisions = {
  'POST /api/devices/:id/drain': on('desk', async (scene, decide) => {
    const { admin, device, flag, int, whileOffline } = scene;
    const desk = device('desk');
    await admin.deviceAction(desk, 'undrain');
    const drain = () => decide([desk], { graceSeconds: int(0, 600) });
    await (flag() ? whileOffline('desk', drain) : drain());
    const job = await submitTo(scene, 'desk');
    const getsNoWork: Check = () =>
      expect
        .poll(async () => (await admin.get<WhyPending>(`/api/jobs/${job}/why`)).reasons.map(({ reason }) => reason))
        .toContain('draining');
    return [shows(`/api/devices/${desk}`, { state: 'draining', drainOrdered: true }), getsNoWork, shows(`/api/jobs/${job}`, { votes: 0 })];
  }),
  // The check also shows that an agent's own stop leaves no drain behind.
  async 'POST /api/devices/:id/undrain'(scene, decide) {
    const worker = scene.device('worker');
    await scene.admin.deviceAction(worker, 'drain');
    await decide([worker]);
    const works: Check = async ({ admin }) =>
      expect(await followJob(admin, await submitTo(scene, 'worker'))).toMatchObject({ state: 'done' });
    return [shows(`/api/devices/${worker}`, { state: 'present' }), works];
  },
  // The agent of this device states its former name at each start.
  'PUT /api/devices/:id': on('settings of desk', async (scene, decide) => {
    const change = { name: scene.name(), trusted: scene.flag(), pools: [await newPool(scene)] };
    await decide([scene.device('desk')], change);
    return shows(`/api/devices/${scene.device('desk')}`, change);
  }),
  async 'POST /api/devices/:id/revoke'({ spareDevice }, decide) {
    const { id } = await decide([await spareDevice()]);
    return shows(`/api/devices/${id}`, { state: 'revoked' });
  },
  async 'POST /api/devices/:id/pardon'({ sql, device, int }, decide) {
    const [id, app] = [device('worker'), String(int(1, 1e9)).padStart(64, 'a')];
    await sql.query(`insert into device_reputation (app, device, a, b, results, strikes, quarantine, updated_at)
      values ('${app}', '${id}', 1, 9, 9, 3, 'wrong results', 1)`);
    await decide([id], { app });
    return shows(`/api/devices/${id}/trust`, { apps: expect.arrayContaining([expect.objectContaining({ app, quarantine: null })]) });
  },
  async 'POST /api/devices/:id/update'({ sql, device, spareDevice, modelFile }, decide) {
    const [id, file] = [await spareDevice(), await modelFile()];
    const installation = JSON.stringify({ installation: { release: 'ab'.repeat(32), releaseKey: generateKeyPair().publicKey } });
    await sql.query(`update devices set state = 'absent',
      capabilities = (select capabilities::jsonb || '${installation}' from devices where id = '${device('desk')}') where id = '${id}'`);
    await decide([id], { package: file, whenConnected: true });
    return shows(`/api/devices/${id}`, { pendingRelease: file.sha256 });
  },
  async 'POST /api/enrol'({ newToken, enrolRequest }, decide) {
    const token = await newToken();
    const { device } = await decide<{ device: string }>([], enrolRequest(token));
    return [shows(`/api/devices/${device}`, { state: 'enrolled' }), refusesToken(token)];
  },
  async 'POST /api/rotate'({ spareDevice }, decide) {
    const [from, to] = [generateKeyPair(), generateKeyPair()];
    const rotation = { device: await spareDevice(from), from: from.publicKey, to: to.publicKey };
    await decide([], { ...rotation, leave: toHex(from.sign(rotateBytes(rotation))), enter: toHex(to.sign(rotateBytes(rotation))) });
    return shows(`/api/devices/${rotation.device}`, { fingerprint: fingerprint(to.publicKey) });
  },
  async 'PUT /api/builders/:id'({ spareDevice }, decide) {
    const id = await spareDevice();
    await decide([id]);
    return lists('/api/builders', { id });
  },
  async 'DELETE /api/builders/:id'({ admin, spareDevice }, decide) {
    const id = await spareDevice();
    await admin.put(`/api/builders/${id}`, {});
    await decide([id]);
    return omits('/api/builders', { id });
  },
  async 'POST /api/tokens'({ name, int, flag }, decide) {
    const [uses, token] = [int(1, 99), { name: name(), trusted: flag() }];
    await decide([], { ...token, uses });
    return lists('/api/tokens', { ...token, usesLeft: uses });
  },
  async 'POST /api/tokens/:id/revoke'({ admin, name }, decide) {
    const order = { name: name() };
    const { token } = await admin.post<{ token: string }>('/api/tokens', order);
    await decide([(await admin.get<{ id: string; name: string }[]>('/api/tokens')).find((one) => one.name === order.name)?.id ?? '']);
    return refusesToken(token);
  },
};

export const OF_POOLS: Decisions = {
  async 'POST /api/pools'({ name }, decide) {
    const pool = { name: name(), tenants: ['default'] };
    await decide([], pool);
    return lists('/api/pools', pool);
  },
  async 'PUT /api/pools/:name'(scene, decide) {
    const [name, change] = [await newPool(scene), { tenants: ['*'], limits: { cores: scene.int(1, 64) } }];
    await decide([name], change);
    return lists('/api/pools', { name, ...change });
  },
  async 'DELETE /api/pools/:name'(scene, decide) {
    const name = await newPool(scene);
    await decide([name]);
    return omits('/api/pools', { name });
  },
  async 'POST /api/pools/:name/add'(scene, decide) {
    const [name, devices] = [await newPool(scene), [await scene.spareDevice()]];
    await decide([name], { devices });
    return lists('/api/pools', { name, devices });
  },
  async 'POST /api/pools/:name/remove'(scene, decide) {
    const [name, devices] = [await newPool(scene), [await scene.spareDevice()]];
    await scene.admin.post(`/api/pools/${name}/add`, { devices });
    await decide([name], { devices });
    return lists('/api/pools', { name, devices: [] });
  },
  async 'POST /api/pools/:name/tokens'(scene, decide) {
    const name = await newPool(scene);
    const { id } = await decide([name], { max: 1, ttlSeconds: 3_600 });
    return lists('/api/tokens', { id, pools: [name] });
  },
  async 'POST /api/pools/:name/tokens/revoke'(scene, decide) {
    const name = await newPool(scene);
    const { id, token } = await scene.admin.post<{ id: string; token: string }>(`/api/pools/${name}/tokens`, { max: 1, ttlSeconds: 3_600 });
    await decide([name], { id });
    return refusesToken(token);
  },
};

export const OF_MODELS: Decisions = {
  async 'POST /api/models'({ name, modelFile, int }, decide) {
    const [model, file] = [{ name: name(), contextSize: 64 * int(1, 4) }, await modelFile()];
    await decide([], { ...model, file });
    return lists('/api/models', { ...model, sha256: file.sha256, stored: true });
  },
  async 'POST /api/models/parts'({ name, modelFile }, decide) {
    const order = { name: name(), file: await modelFile() };
    await decide([], { ...order, parts: [order.file] });
    return lists('/api/models', { name: order.name, stored: true });
  },
  async 'POST /api/models/pull'({ admin, name }, decide) {
    const order = { name: name(), source: 'hf:owner/repository/tiny.gguf' };
    const { id } = await decide([], order);
    await expect.poll(() => admin.get(`/api/models/pulls/${id}`)).toMatchObject({ state: 'done' });
    return lists('/api/models', { name: order.name, stored: true });
  },
  async 'POST /api/models/pulls/:id/cancel'({ admin, name, hub }, decide) {
    const order = { name: name(), source: `${hub.url}/held.gguf` };
    hub.holdAfter = 1_000;
    const { id } = await admin.post<{ id: string }>('/api/models/pull', order);
    await decide([id]);
    await expect.poll(() => admin.get(`/api/models/pulls/${id}`)).toMatchObject({ state: 'failed' });
    hub.holdAfter = undefined;
    return omits('/api/models', { name: order.name });
  },
  'PUT /api/models/:name/settings': on('settings of a model', async (scene, decide) => {
    // One model is stored by the grid, and one is offered by an agent at each of its starts.
    const name = scene.flag() ? (await newModel(scene)).name : OWN_MODEL;
    const settings = { system: scene.name(), aliases: [scene.name()] };
    await decide([name], settings);
    return shows(`/api/models/${name}/settings`, { settings });
  }),
  async 'PUT /api/models/:name/server'({ name, submission, int }, decide) {
    const [model, port] = [name(), int(8_000, 8_999)];
    await decide([model], { port, spec: submission().spec });
    return shows(`/api/models/${model}/settings`, { server: { port } });
  },
  // The worker has the file in its cache, and goes on offering its owner's model.
  async 'DELETE /api/models/:name'(scene, decide) {
    const { admin, grid, device, int } = scene;
    const { name, sha256 } = await newModel(scene, int(10, 1e6));
    await admin.post(`/api/models/${name}/load`, { device: device('worker') });
    await waitUntil('the model is cached', () => existsSync(path.join(grid.folder, 'worker', 'models', `${sha256}.json`)));
    await decide([name]);
    return [omits('/api/models', { sha256 }), isGone(`/v1/models/${name}`), lists('/api/models', { name: OWN_MODEL, stored: false })];
  },
};
