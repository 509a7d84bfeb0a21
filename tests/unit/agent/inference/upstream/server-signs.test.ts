import { expect, it, vi } from 'vitest';

import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { upstreamRequests } from '#agent/inference/upstream/upstream-backend.ts';
import { UNKNOWN_TRAITS, type UpstreamTraits } from '#agent/inference/upstream/upstream-traits.ts';
import type { FileStamp, ServerSigns } from '#contract/inference/generation-end.ts';
import { realHost } from '#runtime/host.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

const VECTOR = { data: [{ index: 0, embedding: [1] }] };
const OLLAMA_VECTOR = { embeddings: [[1]] };
const OLLAMA = { kind: 'ollama', weights: 'at the last poll' } as const;
const tags = (digest: string): Reply => json({ models: [{ name: 'm', size: 1, digest }] });

/** Returns a function that embeds a text, and resolves with the signs. */
function embedder(url: string, traits: Partial<UpstreamTraits>, outages = { lastAt: 0 }, files?: () => Promise<FileStamp>) {
  const clients = { root: createHttpClient(url, undefined), http: createHttpClient(`${url}/v1`, undefined) };
  const server = { ...clients, host: realHost(), ping: async () => {}, onStall() {}, model: 'm', outages, ...(files && { files }) };
  const { compute } = upstreamRequests(server, { ...UNKNOWN_TRAITS, ...traits });
  return async (terms: { canWait?: true } = { canWait: true }, signal = new AbortController().signal) => {
    let signs: ServerSigns | undefined;
    const sinks = { values() {}, onProgress() {}, onSigns: (seen: ServerSigns) => void (signs = seen) };
    await compute({ task: { kind: 'embedding', inputs: ['a'], ...terms }, signal, ...sinks });
    return signs;
  };
}

it('reports the digest that Ollama lists now, and asks for it only in a batch', async () => {
  const { url, calls } = await scriptedHttp({ '/api/tags': tags('new'), '/api/embed': json(OLLAMA_VECTOR) });
  const embed = embedder(url, OLLAMA);
  expect([await embed({}), calls.length]).toEqual([undefined, 1]);
  expect(await embed()).toEqual({ weights: 'new', instance: { local: '', kind: 'ollama', seenAt: expect.any(Number), stoppedAt: 0 } });
});

it('fails a request during which the model is replaced', async () => {
  const replies: Record<string, Reply> = {
    '/api/tags': tags('old'),
    '/api/embed'(response, call) {
      replies['/api/tags'] = tags('new');
      json(OLLAMA_VECTOR)(response, call);
    },
  };
  await expect(embedder((await scriptedHttp(replies)).url, OLLAMA)()).rejects.toThrow('replaced');
});

it.each([
  ['llama-server', '/home/ada/m.gguf', 'any', { model: 'm.gguf' }],
  ['other', 'C:\\models\\m.gguf', 'b7000-1a2b3c4', { model: 'm.gguf' }],
  ['other', '/srv/m/', 'vllm-0.36.0-1a2b', { model: 'm' }],
  ['other', 'publisher/m', 'fp_1', { model: 'publisher/m', fingerprint: 'fp_1' }],
] as const)('leaves folders and builds out of what machines compare: %s, %s, %s', async (kind, model, fingerprint, compared) => {
  const { url } = await scriptedHttp({ '/v1/embeddings': json({ ...VECTOR, model, system_fingerprint: fingerprint }) });
  const { instance } = (await embedder(url, { kind })()) ?? {};
  expect({ ...instance, source: undefined }).toEqual({
    ...compared,
    kind,
    local: `${fingerprint} ${model}`,
    seenAt: expect.any(Number),
    stoppedAt: 0,
  });
});

it('takes a refused connection for a restart, but not an error of the server', async () => {
  const replies = { '/v1/embeddings': json({ ...VECTOR, model: 'm-1' }) };
  const outages = { lastAt: 0 };
  const embed = embedder((await scriptedHttp(replies)).url, {}, outages);
  const first = await embed();
  expect(first?.instance).toMatchObject({ local: ' m-1', stoppedAt: 0 });
  const working = replies['/v1/embeddings'];
  replies['/v1/embeddings'] = json({}, 503);
  await expect(embed()).rejects.toThrow('503');
  replies['/v1/embeddings'] = working;
  expect((await embed())?.instance?.stoppedAt).toBe(0);
  await expect(embedder(`http://127.0.0.1:${await freePort()}`, {}, outages)()).rejects.toThrow('cannot be reached');
  expect((await embed())?.instance?.stoppedAt).toBeGreaterThanOrEqual(first?.instance?.seenAt ?? Infinity);
});

const listing = (...data: object[]): Record<string, Reply> => ({ '/v1/models': json({ data }) });
const at =
  (route: string, more = {}) =>
  (path: string) => ({ ...listing({ id: 'm' }), [route]: json({ model_path: path, ...more }) });

it.each([
  [{ kind: 'llama-server' }, 'base', at('/props')],
  [{ kind: 'llama-server', isRouted: true }, 'base', at('/props?model=m&autoload=false')],
  [{ kind: 'sglang' }, 'base', at('/get_model_info', { weight_version: 'default' })],
  [{ kind: 'sglang' }, 'base 7', at('/model_info', { weight_version: '7' })],
  [{ kind: 'vllm' }, 'base', (root: string) => listing({ id: 'm', root })],
  [{ kind: 'vllm' }, 'base lora', (root: string) => listing({ id: 'b', root }, { id: 'm', parent: 'b', root: '/x/lora' })],
] as const)('reports the file behind an alias of %j as "%s"', async (traits, file, repliesFor) => {
  async function instanceOf(path: string) {
    const { url } = await scriptedHttp({ '/v1/embeddings': json({ ...VECTOR, model: 'm' }), ...repliesFor(path) });
    return (await embedder(url, traits)())?.instance;
  }
  const instances = await Promise.all(['/v1/base', '/v1/base', '/v2/base/'].map(instanceOf));
  expect(instances.map((each) => each?.file)).toEqual([file, file, file]);
  expect(instances.map((each) => each?.source === instances[0]?.source)).toEqual([true, true, false]);
});

it.each([
  [
    'base a.gguf:0.5',
    json([
      { path: '/x/a.gguf', scale: 0.5 },
      { path: '/x/unused.gguf', scale: 0 },
    ]),
  ],
  ['base', json([])],
  ['base', json({}, 502)],
])('reports the adapters of llama-server in the file %s', async (file, adapters) => {
  const { url } = await scriptedHttp({ '/v1/embeddings': json(VECTOR), ...at('/props')('/v1/base'), '/lora-adapters': adapters });
  expect((await embedder(url, { kind: 'llama-server' })())?.instance?.file).toBe(file);
});

it('waits for the adapters of a busy llama-server only once', async () => {
  const replies: Record<string, Reply> = { '/v1/embeddings': json(VECTOR), ...at('/props')('/v1/base') };
  replies['/lora-adapters'] = (response, call) => {
    replies['/lora-adapters'] = () => {};
    json([{ path: '/x/a.gguf', scale: 1 }])(response, call);
  };
  const { url, calls } = await scriptedHttp(replies);
  const embed = embedder(url, { kind: 'llama-server' });
  for (let n = 0; n < 4; n++) expect((await embed())?.instance?.file).toBe('base a.gguf:1');
  expect(calls.filter((call) => JSON.stringify(call).includes('lora-adapters')).length).toBeLessThanOrEqual(2);
});

/** The signs of a request during which the server's path changes. */
async function signsBetween(before: string, after: string): Promise<ServerSigns | undefined> {
  const replies: Record<string, Reply> = {
    ...at('/model_info')(before),
    '/v1/embeddings'(response, call) {
      Object.assign(replies, at('/model_info')(after));
      json(VECTOR)(response, call);
    },
  };
  return embedder((await scriptedHttp(replies)).url, { kind: 'sglang' })();
}

it('fails a request during which the server loads another file', async () => {
  await expect(signsBetween('/old', '/new')).rejects.toThrow('replaced');
});

it('answers if a load balancer shows the file in two folders, and attributes the answer to neither', async () => {
  const signs = await Promise.all([signsBetween('/a/m', '/a/m'), signsBetween('/a/m', '/b/m'), signsBetween('/b/m', '/b/m')]);
  expect(new Set(signs.map((each) => each?.instance?.source)).size).toBe(3);
});

it('does not take a failed probe for other files', async () => {
  const { url } = await scriptedHttp({ '/v1/embeddings': json({ ...VECTOR, model: 'm.gguf' }) });
  expect((await embedder(url, { kind: 'llama-server' })())?.instance).toMatchObject({ source: undefined });
});

it('shares a probe between simultaneous requests, but not one that started before an answer', async () => {
  const answers: (() => void)[] = [];
  const probes: ((digest: string) => void)[] = [];
  const { url } = await scriptedHttp({
    '/api/tags': (response, call) => probes.push((digest) => tags(digest)(response, call)),
    '/api/embed': (response, call) => answers.push(() => json(OLLAMA_VECTOR)(response, call)),
  });
  const embed = embedder(url, OLLAMA);
  const ended = Promise.allSettled([embed(), embed()]);
  (await vi.waitUntil(() => probes[0], 30_000))('old');
  await vi.waitUntil(() => answers.length === 2, 30_000);
  answers[0]();
  await vi.waitUntil(() => probes[1], 30_000);
  answers[1]();
  probes[1]('old');
  (await vi.waitUntil(() => probes[2], 30_000))('new');
  expect((await ended).map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
});

it('does not let a cancelled request wait for a probe', async () => {
  const cancel = new AbortController();
  const { url } = await scriptedHttp({ '/api/tags': () => cancel.abort() });
  await expect(embedder(url, OLLAMA)({ canWait: true }, cancel.signal)).rejects.toThrow(/abort/i);
});

it.each([
  [{ source: 'all', contents: 'hash' }, 0],
  [{ contents: 'hash' }, 5],
])('a model server with the files %j reports its start as %d', async (stamp, stoppedAt) => {
  const { url } = await scriptedHttp({ '/v1/embeddings': json(VECTOR) });
  expect((await embedder(url, {}, { lastAt: 5 }, async () => stamp)())?.instance).toMatchObject({ ...stamp, stoppedAt });
});

it('does not date an answer after a stop that another request has noticed meanwhile', async () => {
  const outages = { lastAt: 0 };
  const { url } = await scriptedHttp({
    '/v1/embeddings'(response, call) {
      json(VECTOR)(response, call);
      outages.lastAt = 5;
    },
  });
  expect((await embedder(url, {}, outages)())?.instance?.stoppedAt).toBe(0);
});
