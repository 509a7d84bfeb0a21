import { expect, it, vi } from 'vitest';

import { followUpstream } from '#agent/follow-upstream.ts';
import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import { describeCards } from '#agent/inference/upstream/upstream-models.ts';
import { UpstreamOffers } from '#agent/models/upstream-offers.ts';
import type { Host } from '#runtime/actor/host.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

it('waits for an upstream, follows its list, and keeps what a failed query cannot confirm', async () => {
  const listing = (...ids: string[]) => json({ data: ids.map((id) => ({ id, owned_by: 'llamacpp' })) });
  const [busy, props] = [json({}, 503), json({ total_slots: 3 })];
  const replies = { '/v1/models': busy, '/props': props, '/v1/rerank': json({}, 501) };
  const { url } = await scriptedHttp(replies);
  const timers: (() => void)[] = [];
  const host = { scheduler: { after: (_ms: number, run: () => void) => timers.push(run) } } as unknown as Host;
  const offers = new UpstreamOffers();
  await followUpstream(`${url}/v1`, { log: logRecord() }, host, offers);
  async function after(change: Partial<typeof replies>): Promise<string[]> {
    Object.assign(replies, change);
    timers.pop()?.();
    await vi.waitUntil(() => timers.length > 0, 30_000);
    return offers.all.map(({ name, sequences }) => `${name} ${sequences}`);
  }

  expect(await after({})).toEqual([]);
  expect(await after({ '/v1/models': listing('a') })).toEqual(['a 3']);
  expect(await after({ '/v1/models': listing('a', 'b'), '/props': busy })).toEqual(['a 3', 'b 256']);
  expect(await after({ '/props': props })).toEqual(['a 3', 'b 3']);
  expect(await after({ '/v1/models': listing('b') })).toEqual(['b 3']);
  // A route that the server has turned off is no failed query.
  const restarted = json({ data: [{ id: 'b', owned_by: 'llamacpp', meta: { n_ctx: 64 } }] });
  expect(await after({ '/v1/models': restarted, '/props': json({ total_slots: 2 }) })).toEqual(['b 2']);
  // A query that keeps failing does not preserve the traits of an earlier server.
  await after({ '/v1/models': json({ data: [{ id: 'b', owned_by: 'llamacpp', meta: { n_ctx: 32 } }] }), '/props': busy });
  for (let query = 2; query <= 4; query++) await after({});
  expect(offers.reports).toMatchObject([{ contextSize: 32 }]);
});

it.each([
  [{ parent: 'text' }, false],
  [{}, undefined],
])('lets a model that reads no images stand only for its own adapters (%j)', async (second, takesImages) => {
  const { url } = await scriptedHttp({ '/tokenize': json({ error: { message: 'text is not a multimodal model' } }, 400) });
  const cards = [{ id: 'text' }, { id: 'other', ...second }].map((card) => ({ ...card, owned_by: 'vllm', max_model_len: 64 }));
  expect((await describeCards(createHttpClient(url, undefined), cards))[1]?.takesImages).toBe(takesImages);
});

it('keeps the offer, the confirmed tools and the loaded context of a model that a router loads and unloads', async () => {
  const listing = (meta?: object): Reply => json({ data: [{ id: 'a', owned_by: 'llamacpp', status: {}, meta }] });
  const replies = { '/v1/models': listing() };
  const { url } = await scriptedHttp(replies);
  const timers: (() => void)[] = [];
  const host = { scheduler: { after: (_ms: number, run: () => void) => timers.push(run) } } as unknown as Host;
  const offers = new UpstreamOffers();
  await followUpstream(`${url}/v1`, { log: logRecord() }, host, offers);
  const [offer] = offers.all;
  if (offer !== undefined) offers.observe(offer.engine, { takesTools: true });
  for (const meta of [{ n_ctx: 64, vocab_type: 1, n_params: 1, size: 1 }, undefined]) {
    replies['/v1/models'] = listing(meta);
    timers.pop()?.();
    await vi.waitUntil(() => timers.length > 0, 30_000);
    expect(offers.all[0]).toBe(offer);
    expect(offers.reports).toMatchObject([{ takesTools: true, contextSize: 64, isContextAssumed: undefined }]);
  }
  // Another file under the name is another model.
  for (const meta of [{ n_ctx: 64, n_params: 2, size: 2 }, undefined]) {
    replies['/v1/models'] = listing(meta);
    timers.pop()?.();
    await vi.waitUntil(() => timers.length > 0, 30_000);
    expect(offers.reports).toMatchObject([{ weights: '2/2' }]);
  }
});

it('ends the replicas of an upstream that has stopped, and offers its models again when it is back', async () => {
  const listing = json({ data: [{ id: 'a', max_model_len: 64 }] });
  const replies = { '/v1/models': listing };
  const { url } = await scriptedHttp(replies);
  const timers: (() => void)[] = [];
  const scheduler = { after: (_ms: number, run: () => void) => timers.push(run), microtask: (run: () => void) => run() };
  const offers = new UpstreamOffers();
  await followUpstream(`${url}/v1`, { log: logRecord() }, { scheduler, clock: { now: () => 0 } } as unknown as Host, offers);
  const [offer] = offers.all;
  const onExit = vi.fn<() => void>();
  offer?.engine({ onMessage() {}, onExit });
  async function after(reply: Reply): Promise<[exits: number, isSameOffer: boolean]> {
    replies['/v1/models'] = reply;
    timers.pop()?.();
    await vi.waitUntil(() => timers.length > 0, 30_000);
    expect(offers.all).toHaveLength(1);
    return [onExit.mock.calls.length, offers.all[0] === offer];
  }

  const hangUp: Reply = (response) => void response.destroy();
  for (const reply of [json({}, 503), json({}, 503), hangUp]) expect(await after(reply)).toEqual([0, true]);
  expect(await after(hangUp)).toEqual([1, true]);
  expect(await after(listing)).toEqual([1, false]);
});

it('notices that Ollama has another model under the same name', async () => {
  const version = (created: number) => ({
    '/v1/models': json({ data: [{ id: 'a', created }] }),
    '/api/tags': json({ models: [{ name: 'a', size: 1, digest: `digest ${created}` }] }),
  });
  const replies = { ...version(1), '/api/show': json({ parameters: 'num_ctx 64' }), '/api/ps': json({ models: [] }) };
  const { url } = await scriptedHttp(replies);
  const timers: (() => void)[] = [];
  const host = { scheduler: { after: (_ms: number, run: () => void) => timers.push(run) } } as unknown as Host;
  const offers = new UpstreamOffers();
  await followUpstream(`${url}/v1`, { log: logRecord() }, host, offers);
  expect(offers.reports).toMatchObject([{ weights: 'digest 1' }]);
  Object.assign(replies, version(2));
  timers.pop()?.();
  await vi.waitUntil(() => timers.length > 0, 30_000);
  expect(offers.reports).toMatchObject([{ weights: 'digest 2' }]);
});

it('follows a second upstream with the same model, and says once that it gets no requests for that', async () => {
  const listing = (...ids: string[]): Reply => json({ data: ids.map((id) => ({ id, max_model_len: 64 })) });
  const replies = { '/v1/models': listing('a', 'b') };
  const [first, second] = [await scriptedHttp({ '/v1/models': listing('a') }), await scriptedHttp(replies)];
  const timers: (() => void)[] = [];
  const host = { scheduler: { after: (_ms: number, run: () => void) => timers.push(run) } } as unknown as Host;
  const log = logRecord();
  const offers = new UpstreamOffers();
  for (const { url } of [first, second]) await followUpstream(`${url}/v1`, { log }, host, offers);
  replies['/v1/models'] = listing('a', 'b', 'c');
  timers.pop()?.();
  await vi.waitUntil(() => offers.all.some(({ name }) => name === 'c'), 30_000);
  expect(log.lines.filter((line) => line.includes('second agent'))).toEqual([expect.stringContaining(`"a","url":"${second.url}`)]);
  expect(offers.reports?.map(({ name }) => name)).toEqual(['a', 'b', 'c']);
});
