import { expect, it } from 'vitest';

import { UPSTREAM_CONTEXT, UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { events, json, type Reply } from '#tests/support/scripted-http.ts';

import { answers, MODEL, type Scene, startScene } from './failover-scene.ts';

const OK = events([{ choices: [{ delta: { content: 'ok' }, finish_reason: 'stop' }] }, '[DONE]']);

const within =
  (context: number): Reply =>
  (response, call) =>
    (JSON.stringify(call.body).length > context ? json({ error: 'the request exceeds the context' }, 400) : OK)(response, call);

function clientOf({ grid }: Scene) {
  const headers = { authorization: `Bearer ${grid.key}`, 'content-type': 'application/json' };
  return {
    listed: async (route = `/v1/models/${MODEL}`): Promise<unknown> =>
      (await grid.host.hurry(fetch(grid.url + route, { headers }), 60_000)).json(),
    configure: async (change: object, status = 200): Promise<void> => {
      const admin = { ...headers, authorization: `Bearer ${await grid.newAdminKey()}` };
      const sent = fetch(`${grid.url}/api/models/${MODEL}/settings`, { method: 'PUT', headers: admin, body: JSON.stringify(change) });
      expect((await grid.host.hurry(sent, 60_000)).status).toBe(status);
    },
    remove: async (): Promise<number> => {
      const admin = { authorization: `Bearer ${await grid.newAdminKey()}` };
      return (await grid.host.hurry(fetch(`${grid.url}/api/models/${MODEL}`, { method: 'DELETE', headers: admin }), 60_000)).status;
    },
    ask: async (content: string, model = MODEL, fields = {}): Promise<[status: number, ignored: string | null]> => {
      const body = JSON.stringify({ model, messages: [{ role: 'user', content }], ...fields });
      const response = await grid.host.hurry(fetch(`${grid.url}/v1/chat/completions`, { method: 'POST', headers, body }), 60_000);
      await response.text();
      return [response.status, response.headers.get('x-corpgrid-ignored')];
    },
  };
}

it('different upstreams with one id list the largest context, which a long request gets, and are reported', async () => {
  const scene = await startScene([answers]);
  const { listed, ask } = clientOf(scene);
  const join = (context: number, size = 1) => scene.joinUpstream(within(context), { owned_by: 'llamacpp', meta: { n_ctx: context, size } });
  await join(512);
  expect(await ask('a')).toEqual([200, null]);
  await join(2_048);
  await scene.grid.host.pass(1_000);
  await expect.poll(() => listed(), { timeout: 20_000 }).toMatchObject({ context_length: 2_048 });
  for (let turn = 0; turn < 3; turn++) expect(await ask('a'.repeat(1_000))).toEqual([200, 'unverified=weights']);
  expect((await ask('a'.repeat(3_000)))[0]).toBe(400);
  expect(await listed('/api/models')).toMatchObject([{ differentServers: { weights: false, contextSizes: [512, 2_048] } }]);
  await join(512, 2);
  await scene.grid.host.pass(1_000);
  await expect.poll(() => ask('a'), { timeout: 20_000 }).toEqual([400, null]);
});

it('an unknown server is not listed with images, and gets no default that it would refuse', async () => {
  const scene = await startScene([answers]);
  await scene.joinUpstream(OK);
  await clientOf(scene).configure({ sampling: { topK: 20 } }, 400);
  expect(await clientOf(scene).listed()).toMatchObject({ input_modalities: ['text'] });
});

it('a name that means two models is refused, and the name with a hash always means one model', async () => {
  const scene = await startScene([answers]);
  const { listed, ask, configure, remove } = clientOf(scene);
  const hashOf = (id: string): string => sha256Hex(Buffer.from(`upstream:${id}`));
  await scene.grid.store.recordModels([{ name: MODEL, sha256: hashOf(`acme/${MODEL}`), size: UPSTREAM_SIZE, contextSize: 4_096 }], 1);
  const other = await scene.joinUpstream(OK, { id: `other/${MODEL}` });
  const fixedName = `${MODEL}@${hashOf(`other/${MODEL}`).slice(0, 8)}`;
  await expect.poll(() => listed('/api/models'), { timeout: 20_000 }).toMatchObject([{ name: MODEL, fixedName }]);
  expect(await ask('a')).toEqual([400, null]);
  expect(await remove()).toBe(200);
  await scene.grid.host.pass(1_000);
  await expect.poll(() => ask('a'), { timeout: 20_000 }).toEqual([200, null]);
  const acme = await scene.joinUpstream(OK, { id: `acme/${MODEL}` });
  await scene.grid.host.pass(1_000);
  expect(await ask('a')).toEqual([400, null]);
  expect(await ask('a', fixedName)).toEqual([200, null]);
  expect(await ask('a', `${MODEL}@${hashOf(`acme/${MODEL}`).slice(0, 8)}`)).toEqual([200, null]);
  expect([other.calls(), acme.calls()]).toEqual([2, 1]);
  await configure({ trustedOnly: true });
  await scene.grid.host.pass(1_000);
  expect((await ask('a', fixedName))[0]).toBe(404);
});

it('servers on devices that may not run a model do not make its name ambiguous', async () => {
  const scene = await startScene([answers]);
  const { listed, configure } = clientOf(scene);
  for (const size of [1, 2]) await scene.joinUpstream(OK, { owned_by: 'llamacpp', meta: { size } });
  await scene.joinUpstream(OK, { id: `other/${MODEL}` });
  const report = async () => ((await listed('/api/models')) as object[])[0];
  await expect.poll(report, { timeout: 20_000 }).toMatchObject({ differentServers: { weights: true }, fixedName: expect.any(String) });
  await configure({ sites: ['elsewhere'] });
  await scene.grid.host.pass(1_000);
  for (const doubt of ['differentServers', 'fixedName']) expect(await report()).not.toHaveProperty(doubt);
});

it('Ollama’s list has different names for two models that differ only in the tag `latest`', async () => {
  const scene = await startScene([answers]);
  for (const id of [MODEL, `${MODEL}:latest`]) await scene.joinUpstream(OK, { id });
  const { listed } = clientOf(scene);
  const names = async () => ((await listed('/api/tags')) as { models: { name: string }[] }).models.map(({ name }) => name).sort();
  await expect.poll(names, { timeout: 20_000 }).toEqual([MODEL, `${MODEL}:latest`]);
});

it('an offered model does not take the alias of another', async () => {
  const scene = await startScene([answers]);
  const { ask, configure } = clientOf(scene);
  const owner = await scene.joinUpstream(OK);
  await configure({ aliases: ['team'] });
  const other = await scene.joinUpstream(OK, { id: 'team' });
  await scene.grid.host.pass(1_000);
  expect([await ask('a', 'team'), owner.calls(), other.calls()]).toEqual([[200, null], 1, 0]);
});

it.each([UPSTREAM_CONTEXT, 8_192])('a reported context of %i is listed', async (contextSize) => {
  const scene = await startScene([answers]);
  await scene.join('a', { contextSize });
  await expect.poll(() => clientOf(scene).listed(), { timeout: 20_000 }).toMatchObject({ context_length: contextSize });
});

it('a reply that violates the schema is charged', async () => {
  const scene = await startScene([answers]);
  const usage = { prompt_tokens: 215, completion_tokens: 1 };
  await scene.joinUpstream(events([{ choices: [{ delta: { content: 'no JSON' }, finish_reason: 'stop' }], usage }, '[DONE]']));
  expect((await clientOf(scene).ask('a', MODEL, { response_format: { type: 'json_object' } }))[0]).toBe(400);
  await scene.usage();
  const sums = await scene.grid.store.usageSums({ tenant: null, apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER });
  expect(sums).toMatchObject([{ requests: 1, promptTokens: 215 }]);
});
