import { randomUUID } from 'node:crypto';

import { describe, expect, it } from 'vitest';

import type { AuditEvent, KeySummary } from '#contract/api/access.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import { call, upload } from '#tests/integration/gateway/visitors.ts';

import * as the from './resources.ts';
import { CHAT, COMPLETION, MESSAGE, OLLAMA_CHAT, RESPONSE } from './samples.ts';
import { MODEL, type Scene, TENANT } from './scene.ts';

type Holder = KeySummary & { readonly key: string; readonly client: GridClient };

const MODEL_REQUESTS = {
  '/v1/chat/completions': CHAT,
  '/v1/completions': COMPLETION,
  '/v1/responses': RESPONSE,
  '/v1/responses/compact': RESPONSE,
  '/v1/responses/input_tokens': RESPONSE,
  '/apply-template': CHAT,
  '/v1/messages': MESSAGE,
  '/v1/messages/count_tokens': MESSAGE,
  '/tokenize': { model: MODEL, content: 'a' },
  '/detokenize': { model: MODEL, tokens: [300] },
  '/v1/embeddings': { model: MODEL, input: 'a' },
  '/v1/rerank': { model: MODEL, query: 'a', documents: ['a'] },
  '/v1/score': { model: MODEL, text_1: 'a', text_2: 'a' },
};

export function rolesSuite(sceneOf: () => Scene): void {
  async function newKey(settings: object): Promise<Holder> {
    const { admin, url } = sceneOf();
    const made = (await admin.post('/api/keys', { name: 'limited', tenant: TENANT, role: 'inference', ...settings })) as Holder;
    return { ...made, client: createGridClient({ url, key: made.key }) };
  }
  const eventsOf = async (client: GridClient, query = ''): Promise<AuditEvent[]> =>
    (await client.get(`/api/events?${query}`)) as AuditEvent[];
  const listed = async (client: GridClient, path: string): Promise<string[]> =>
    ((await client.get(path)) as { data: { id: string }[] }).data.map(({ id }) => id);

  async function runBatch({ client }: Holder): Promise<{ id: string; output_file_id: string | null; error_file_id: string | null }> {
    const file = await client.addFile(the.fileForm());
    const { id } = (await client.post('/v1/batches', {
      input_file_id: file.id,
      endpoint: '/v1/completions',
      completion_window: '24h',
    })) as Holder;
    await expect.poll(() => client.get(`/v1/batches/${id}`)).toMatchObject({ status: 'completed' });
    return (await client.get(`/v1/batches/${id}`)) as never;
  }

  it('another tenant’s object looks like one that does not exist', async () => {
    const { url, keys, owner, job } = sceneOf();
    async function answers(module: ObjectRef): Promise<string> {
      const post = (at: string, body: object) => call(url, 'POST', at, { key: keys.outsider, body });
      const { status, body } = await post('/api/jobs', {
        id: randomUUID(),
        spec: { version: 1, name: 'other', kind: 'wasm', module, shards: { count: 1 } },
      });
      const { state } = (await post('/api/objects', module)).body;
      return [state, body.code, status, body.message, body.fix].join('|').replaceAll(module.sha256, 'HASH');
    }
    const absent = await answers({ sha256: 'cd'.repeat(32), size: 9 });
    expect(absent).toMatch(/^missing\|OBJECT_MISSING\|/);
    const outputs = (await owner.outputs(job.id)).map(({ ref }) => ref);
    for (const ref of [await upload(owner, Buffer.from('uploaded and never named')), ...outputs]) expect(await answers(ref)).toBe(absent);
  });

  describe('model scopes', () => {
    it('hide other models from every endpoint and list', async () => {
      const { client } = await newKey({ role: 'submitter', models: ['another', `${MODEL}-*`] });
      for (const [path, body] of Object.entries(MODEL_REQUESTS))
        await expect(client.post(path, body), path).rejects.toMatchObject({ code: 'NOT_FOUND' });
      await expect(client.get(`/v1/models/${MODEL}`)).rejects.toMatchObject({ code: 'NOT_FOUND' });
      expect(await listed(client, '/v1/models')).toEqual([]);
      expect(await client.get('/api/models')).toEqual([]);
      for (const list of ['tags', 'ps']) expect(await client.get(`/api/${list}`)).toEqual({ models: [] });
      const bodies = { show: {}, chat: OLLAMA_CHAT, generate: { prompt: 'a' }, embed: { input: 'a' }, embeddings: { prompt: 'a' } };
      for (const [route, body] of Object.entries(bodies))
        await expect(client.post(`/api/${route}`, { ...body, model: `${MODEL}:latest` }), route).rejects.toThrow(/404|does not exist/);
    });

    it('hold in batches, and an inference key sees only its own batches and files', async () => {
      const [inside, outside] = [await newKey({ models: [`${MODEL.slice(0, 3)}*`] }), await newKey({ models: ['another'] })];
      const [served, refused] = await Promise.all([runBatch(inside), runBatch(outside)]);
      expect(await listed(inside.client, '/v1/models')).toEqual([MODEL]);
      expect(await (await inside.client.open(`/v1/files/${served.output_file_id}/content`)).text()).toContain('"status_code":200');
      expect(await (await outside.client.open(`/v1/files/${refused.error_file_id}/content`)).text()).toContain('model_not_found');
      expect(await listed(inside.client, '/v1/batches')).toEqual([served.id]);
      expect(await listed(inside.client, '/v1/files')).toHaveLength(2);
    });

    it('hold through aliases', async () => {
      const scene = sceneOf();
      const name = await the.storedModel(scene);
      await scene.admin.put(`/api/models/${name}/settings`, { aliases: ['alias-a', 'alias-b'] });
      const [byName, byAlias, other] = await Promise.all([name, 'alias-a', MODEL].map((model) => newKey({ models: [model] })));
      if (!byName || !byAlias || !other) throw new Error('three keys were created');
      expect(await listed(byName.client, '/v1/models')).toEqual([name, 'alias-a', 'alias-b']);
      expect(await listed(byAlias.client, '/v1/models')).toEqual(['alias-a']);
      expect(await byAlias.client.get('/v1/models/alias-a')).toMatchObject({ id: 'alias-a' });
      for (const [{ client }, model] of [
        [other, 'alias-a'],
        [byAlias, 'alias-b'],
        [byAlias, name],
      ] as const)
        await expect(client.post('/v1/completions', { ...COMPLETION, model })).rejects.toMatchObject({ code: 'NOT_FOUND' });
    });

    it('cannot be given to an admin key', async () => {
      await expect(newKey({ role: 'admin', models: [MODEL] })).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'models' });
    });
  });

  it('an expired key is refused with the time of its expiry', async () => {
    const { client, expiresAt = 0 } = await newKey({ ttlSeconds: 1 });
    const refusal = (): Promise<unknown> => client.whoami().catch((error: Error) => error.message);
    await expect.poll(refusal).toContain(`the key expired at ${new Date(expiresAt).toISOString()}`);
  });

  it('a sign-in link gives one session, which signing out ends', async () => {
    const { admin, url } = sceneOf();
    const request = await the.signInRequest(sceneOf());
    const session = (await admin.post('/api/sign-in', request)) as Holder;
    expect(session).toMatchObject({ role: 'admin', session: true, expiresAt: session.createdAt + 12 * 3_600_000 });
    await expect(admin.post('/api/sign-in', request)).rejects.toThrow('expired or was already used');
    const client = createGridClient({ url, key: session.key });
    expect(await client.post('/api/sign-out')).toEqual({ id: session.id, revoked: true });
    await expect(client.whoami()).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    // A revocation would cancel the session's batches, and take the grid's models from its jobs.
    expect((await admin.keys()).find(({ id }) => id === session.id)).toMatchObject({ revokedAt: null });
    expect(await admin.post('/api/sign-out')).toMatchObject({ revoked: false });
  });

  it('sign-in links and their sessions end with the key that asked for them', async () => {
    const { admin, url } = sceneOf();
    const leaver = await newKey({ role: 'admin', ttlSeconds: 3_600 });
    const linkOf = async (client: GridClient) => ({
      code: ((await client.post('/api/sign-in/links')) as { path: string }).path.split('=')[1],
    });
    const session = (await admin.post('/api/sign-in', await linkOf(leaver.client))) as Holder;
    expect(session.expiresAt - session.createdAt).toBeLessThanOrEqual(3_600_000);
    const browser = createGridClient({ url, key: session.key });
    const links = [await linkOf(leaver.client), await linkOf(browser)];
    await admin.post(`/api/keys/${leaver.id}/revoke`);
    await expect(browser.whoami()).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    for (const link of links) await expect(admin.post('/api/sign-in', link)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  });

  it('a tenant reads what was done to its jobs, also by an admin, and nothing of others', async () => {
    const scene = sceneOf();
    const job = await the.cancelledJob(scene);
    const chat = await newKey({ name: 'chat' });
    await expect(chat.client.remove(`/api/jobs/${job}`)).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await scene.admin.remove(`/api/jobs/${job}`);
    expect(await eventsOf(scene.owner, `target=${job}`)).toMatchObject([
      { action: 'DELETE /api/jobs/:id', actor: 'first admin', role: 'admin', tenant: TENANT, status: 200, address: '127.0.0.1' },
      { action: 'DELETE /api/jobs/:id', actor: 'chat', keyId: chat.id, status: 403 },
      { action: 'POST /api/jobs/:id/cancel', role: 'submitter', status: 200 },
      { action: 'POST /api/jobs' },
    ]);
    const outsider = createGridClient({ url: scene.url, key: scene.keys.outsider });
    expect(await eventsOf(outsider, `target=${job}&tenant=${TENANT}`)).toEqual([]);
    expect(new Set((await eventsOf(scene.owner, 'limit=1000')).map(({ tenant }) => tenant))).toEqual(new Set([TENANT]));
  });
}
