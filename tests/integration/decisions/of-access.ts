import { expect } from 'vitest';

import { upload } from '#tests/integration/gateway/visitors.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';

import { acceptsKey, type Check, type Decisions, lists, omits, on, refusesKey, shows } from './decision.ts';
import type { Scene } from './scene.ts';

export function newKey({ admin, name }: Scene, tenant = name()) {
  return admin.post<Record<'id' | 'key' | 'name' | 'tenant', string>>('/api/keys', { name: name(), tenant });
}

const codeOf = ({ path }: { path: string }): string => path.replace('/#code=', '');
const newCode = async ({ admin }: Scene): Promise<string> => codeOf(await admin.post('/api/sign-in/links'));
const PRICES = { currency: 'EUR', coreHour: 1, gpuHour: 2, millionPromptTokens: 3, millionCompletionTokens: 4 };

/** More than a decision is ever checked. */
const CODES = 8;

/** A code works once, so each check uses another one. */
async function eachWorks(create: () => Promise<string>, identity: object): Promise<Check> {
  const codes = await Promise.all(Array.from({ length: CODES }, create));
  return async (scene) => {
    const { key } = await scene.admin.post<{ key: string }>('/api/sign-in', { code: codes.pop() });
    await acceptsKey(key, identity)(scene);
  };
}

export const OF_ACCESS: Decisions = {
  async 'POST /api/keys'({ name, flag }, decide) {
    const identity = { name: name(), tenant: name(), role: flag() ? 'viewer' : 'submitter' };
    return acceptsKey((await decide<{ key: string }>([], identity)).key, identity);
  },
  async 'POST /api/keys/:id/revoke'(scene, decide) {
    const { id, key } = await newKey(scene);
    await acceptsKey(key, {})(scene);
    await decide([id]);
    return refusesKey(key);
  },
  async 'PUT /api/keys/:id/limits'(scene, decide) {
    const [{ id }, limits] = [await newKey(scene), { requestsPerMinute: scene.int(1, 99), monthlyTokens: scene.int(1, 1e6) }];
    await decide([id], limits);
    return shows(`/api/keys/${id}/limits`, limits);
  },
  async 'PATCH /api/keys/:id/limits'(scene, decide) {
    const [{ id }, maxCores, monthlyTokens] = [await newKey(scene), scene.int(1, 99), scene.int(1, 1e6)];
    await decide([id], { maxCores, monthlyTokens });
    return [shows(`/api/keys/${id}/limits`, { monthlyTokens }), lists('/api/keys', { id, maxCores })];
  },
  async 'PUT /api/keys/:id/job-limits'(scene, decide) {
    const [{ id }, limits] = [await newKey(scene), { maxPriority: scene.int(0, 100), maxCores: scene.int(1, 99) }];
    await decide([id], limits);
    return lists('/api/keys', { id, ...limits });
  },
  async 'POST /api/sign-in'(scene, decide) {
    const code = await newCode(scene);
    const { key } = await decide<{ key: string }>([], { code });
    const isUsedUp: Check = ({ admin }) => expect(admin.post('/api/sign-in', { code })).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    return [acceptsKey(key, { role: 'admin' }), isUsedUp];
  },
  'POST /api/sign-in/links': (_scene, decide) => eachWorks(async () => codeOf(await decide([])), { role: 'admin' }),
  async 'POST /api/sign-in/codes'(scene, decide) {
    const { key, name } = await newKey(scene);
    return eachWorks(async () => (await decide<{ code: string }>([], { key })).code, { name });
  },
  async 'POST /api/sign-out'(scene, decide) {
    const { key } = await scene.admin.post<{ key: string }>('/api/sign-in', { code: await newCode(scene) });
    await decide([], undefined, { key });
    return refusesKey(key);
  },
  async 'PUT /api/tenants/:name'({ name, int, flag }, decide) {
    const [tenant, quotas] = [name(), { weight: int(1, 9), maxRunning: int(1, 99), keepDays: int(1, 99), allowHosts: ['api.test:443'] }];
    const switches = { shareWork: flag(), forbidExec: flag(), eraseAfterJob: flag() };
    await decide([tenant], { ...quotas, ...switches });
    const those = (isOn: boolean) => Object.keys(switches).filter((key) => switches[key as keyof typeof switches] === isOn);
    return [
      lists('/api/tenants', { name: tenant, ...quotas, ...Object.fromEntries(those(true).map((key) => [key, true])) }),
      ...those(false).map((key) => omits('/api/tenants', { name: tenant, [key]: true })),
    ];
  },
  async 'PUT /api/resources/:name'({ name, int }, decide) {
    const resource = { name: name(), count: int(0, 99) };
    await decide([resource.name], { count: resource.count });
    return lists('/api/resources', resource);
  },
  async 'DELETE /api/resources/:name'(scene, decide) {
    const name = scene.name();
    await scene.admin.put(`/api/resources/${name}`, { count: 1 });
    await decide([name]);
    return omits('/api/resources', { name });
  },
  async 'PUT /api/secrets/:name'(scene, decide) {
    const { tenant, name: owner } = await newKey(scene);
    const secret = { tenant, owner, shared: scene.flag() };
    await decide(['TOKEN'], { ...secret, value: 'a secret value' });
    return lists('/api/secrets', { ...secret, name: 'TOKEN', readable: true });
  },
  async 'DELETE /api/secrets/:name'(scene, decide) {
    const { tenant } = await newKey(scene);
    await scene.admin.put('/api/secrets/TOKEN', { tenant, value: 'a secret value' });
    await decide(['TOKEN'], undefined, { query: { tenant } });
    return omits('/api/secrets', { tenant });
  },
  async 'POST /api/tenants/:name/hand-over'(scene, decide) {
    const { tenant, name: from } = await newKey(scene);
    const { name: to } = await newKey(scene, tenant);
    await scene.admin.put('/api/secrets/TOKEN', { tenant, owner: from, value: 'a secret value' });
    await decide([tenant], { from, to });
    return [lists('/api/secrets', { tenant, owner: to, readable: true }), omits('/api/secrets', { tenant, owner: from })];
  },
  async 'POST /api/notices/secret'(scene, decide) {
    const { tenant } = await newKey(scene);
    return shows(`/api/notices/secret?tenant=${tenant}`, await decide([], undefined, { query: { tenant } }));
  },
  async 'DELETE /api/storage/uploads'(scene, decide) {
    const { key, tenant } = await newKey(scene);
    await upload(createGridClient({ url: scene.grid.url, key }), Buffer.from(tenant));
    await decide([], undefined, { query: { tenant } });
    return shows(`/api/storage?tenant=${tenant}`, [{ usedBytes: 0 }]);
  },
  'PUT /api/usage/prices': on('prices', async ({ int }, decide) => {
    const prices = { ...PRICES, coreHour: int(1, 99) };
    await decide([], prices);
    return shows('/api/usage/prices', { prices });
  }),
  'PATCH /api/usage/prices': on('prices', async ({ admin, int }, decide) => {
    const gpuHour = int(1, 99);
    await admin.put('/api/usage/prices', PRICES);
    await decide([], { gpuHour });
    return shows('/api/usage/prices', { prices: { ...PRICES, gpuHour } });
  }),
  'DELETE /api/usage/prices': on('prices', async ({ admin }, decide) => {
    await admin.put('/api/usage/prices', PRICES);
    await decide([]);
    return shows('/api/usage/prices', { prices: null });
  }),
};
