import { expect, it, vi } from 'vitest';

import { createHttpClient, type ServedError } from '#agent/inference/http-engine/http-client.ts';
import type { Completion } from '#agent/inference/http-engine/served-engine.ts';
import { createTokenBatcher } from '#agent/inference/token-batcher.ts';
import { sharesContext } from '#agent/inference/upstream/shared-context.ts';
import { upstreamRequests } from '#agent/inference/upstream/upstream-backend.ts';
import { UNKNOWN_TRAITS, type UpstreamTraits } from '#agent/inference/upstream/upstream-traits.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { realHost } from '#runtime/host.ts';
import { events, json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { upstreamModels } from '#tests/support/upstream-models.ts';

/** Servers that cannot run in a test, such as vLLM. tests/conformance/engines.slow.test.ts has the real ones. */

const SAMPLING = { maxTokens: 32_000, temperature: 0, topP: 1, seed: 1, stop: [] };
const HI = [{ role: 'user', content: 'Hi' }] as const;
const DONE = events([{ choices: [{ delta: { content: 'ok' }, finish_reason: 'stop' }] }, '[DONE]']);
const CHAT = '/v1/chat/completions';
type Body = Record<string, unknown>;
const by =
  (reply: (body: Body) => Reply): Reply =>
  (response, call) =>
    reply(call.body as Body)(response, call);

async function serverOf(traits: Partial<UpstreamTraits>, replies: Record<string, Reply>) {
  const { url, calls } = await scriptedHttp(replies);
  const clients = { root: createHttpClient(url, undefined), http: createHttpClient(`${url}/v1`, undefined) };
  const onTemplate = vi.fn<() => void>();
  const server = { ...clients, host: realHost(), ping: async () => {}, onStall() {}, onTemplate, model: 'm' };
  const { complete, compute } = upstreamRequests(server, { ...UNKNOWN_TRAITS, ...traits });
  const rest = { take: async () => {}, onProgress() {}, onPrompt() {}, signal: new AbortController().signal };
  const ask = (request: Partial<GenerationRequest>): Promise<string> =>
    complete({
      ...rest,
      request: { sampling: SAMPLING, ...request },
      options: {} as Completion['options'],
      batcher: createTokenBatcher(realHost(), () => {}),
    }).then(
      ({ outcome }) => outcome,
      ({ code }: ServedError) => code,
    );
  async function score(): Promise<number | undefined> {
    let scores: number[] | undefined;
    await compute({ ...rest, task: { kind: 'rerank', query: 'a', documents: ['b'] }, values: (values) => void ({ scores } = values) });
    return scores?.[0];
  }
  return { ask, score, onTemplate, bodies: (path: string) => calls.filter((call) => call.path === path).map(({ body }) => body as Body) };
}

it('a limit that vLLM refuses as beyond the context is left out', async () => {
  const tooLong = json(
    { error: { message: "This model's maximum context length is 49152 tokens, and you requested 32000 output tokens." } },
    400,
  );
  const { ask, bodies } = await serverOf({ kind: 'vllm' }, { [CHAT]: by((body) => ('max_tokens' in body ? tooLong : DONE)) });
  expect(await ask({ messages: [...HI] })).toBe('stop');
  expect(bodies(CHAT).map((body) => body['max_tokens'])).toEqual([32_000, undefined]);
});

it('vLLM is told to continue a last message of the assistant', async () => {
  const { ask, bodies } = await serverOf({ kind: 'vllm' }, { [CHAT]: DONE });
  await ask({ messages: [...HI, { role: 'assistant', content: 'Well,' }] });
  expect(bodies(CHAT)).toMatchObject([{ continue_final_message: true, add_generation_prompt: false }]);
});

it('a repair keeps each image at its place in the text', async () => {
  const refusal = json({ error: 'System role not supported' }, 400);
  const reply = by((body) => (JSON.stringify(body).includes('"system"') ? refusal : DONE));
  const { ask, bodies } = await serverOf({}, { [CHAT]: reply });
  const images = [{ mediaType: 'image/png' as const, data: 'AA==', at: 1 }];
  expect(await ask({ messages: [{ role: 'system', content: 'S' }, ...HI, { role: 'user', content: 'ab', images }] })).toBe('stop');
  expect(bodies(CHAT).at(-1)).toMatchObject({ messages: [{ content: [{ text: 'S\nHi\n\na' }, { type: 'image_url' }, { text: 'b' }] }] });
});

it.each([
  ['UNSUPPORTED', json({ detail: 'Not Found' }, 404)],
  ['UNSUPPORTED', json({ error: 'the current context does not logits computation. skipping' }, 500)],
  ['PROMPT', json({ error: 'Jinja Exception: no user query found' }, 500)],
  ['PROMPT', events([{ error: { code: 400, message: 'a role is invalid' } }])],
  ['UPSTREAM', json({ error: 'the engine is restarting' }, 500)],
])('a refusal is reported as %s (%#)', async (code, reply) => {
  const { ask, bodies } = await serverOf({}, { [CHAT]: reply });
  expect([await ask({ messages: [...HI] }), bodies(CHAT).length]).toEqual([code, 1]);
});

it.each([
  [true, 'stop'],
  [false, 'UNSUPPORTED'],
])('a suffix goes only to a server that reads it (%s)', async (reads, end) => {
  const counted = (body: Body): Reply => json({ usage: { prompt_tokens: reads ? String(body['suffix']).length : 3 } });
  const { ask } = await serverOf({}, { '/v1/completions': by((body) => (body['stream'] ? DONE : counted(body))) });
  expect(await ask({ prompt: 'a', suffix: 'b' })).toBe(end);
});

it('llama-server reveals fill-in-the-middle tokens with unusual names', async () => {
  const tokens: Record<string, number[]> = { '': [1], '<s>[P]': [1, 7], '[S]': [8], '[M]': [9], a: [20], b: [21] };
  const { ask, bodies } = await serverOf(
    { kind: 'llama-server' },
    {
      '/tokenize': by((body) => json({ tokens: tokens[String(body['content'])] ?? [2, 2] })),
      '/infill': by((body) => json({ prompt: `<s>[P] ${String(body['input_prefix'])}[S] ${String(body['input_suffix'])}[M]` })),
      '/v1/completions': DONE,
    },
  );
  await ask({ prompt: 'a', suffix: 'b' });
  expect(bodies('/v1/completions')).toMatchObject([{ prompt: [1, 7, 20, 8, 21, 9] }]);
});

it.each([
  [{ kind: 'llama-server' }, 0.5],
  [{ kind: 'llama-server', isCausal: true }, 0],
  [{ kind: 'vllm' }, 0],
] as const)('the output 0 of a reranker on %j is the score %d', async (traits, expected) => {
  const { score } = await serverOf(traits, { '/v1/rerank': json({ results: [{ index: 0, relevance_score: 0 }] }) });
  expect(await score()).toBe(expected);
});

it('an upstream llama-server gets requests in turns after its context has overflowed', async () => {
  const { ask, bodies } = await serverOf(
    { kind: 'llama-server', contextSize: 64 },
    {
      '/v1/completions': events([{ error: { code: 500, message: 'Context size has been exceeded.' } }]),
      '/tokenize': json({ tokens: [] }),
    },
  );
  for (const counted of [0, 1]) expect([await ask({ prompt: 'a' }), bodies('/tokenize').length]).toEqual(['UPSTREAM', counted]);
});

it.each([
  ['llama-server -m a.gguf', 4, true],
  ['llama-server -np 4', 4, false],
  ['sh -c llama-server --parallel 8 --kv-unified', 8, true],
  ['./start.sh', 8, false],
])('the slots of `%s` (%d) share a context: %s', (command, sequences, isShared) => {
  expect(sharesContext({ ...UNKNOWN_TRAITS, kind: 'llama-server', sequences }, command.split(' '))).toBe(isShared);
});

it.each([
  [['chat/completions'], 'chat'],
  [['embeddings', 'rerank'], 'embeddings'],
  [['rerank'], 'rerank'],
  [['chat/completions', 'embeddings', 'rerank'], undefined],
])('a vLLM with the routes %j has the kind %s', async (routes, kind) => {
  const paths = Object.fromEntries(routes.map((route) => [`/v1/${route}`, {}]));
  const { url } = await scriptedHttp({ '/v1/models': json({ data: [{ id: 'm', owned_by: 'vllm' }] }), '/openapi.json': json({ paths }) });
  expect((await upstreamModels(`${url}/v1`, undefined))[0]?.modelKind).toBe(kind);
});

it('one internal error of a server does not change the conversation', async () => {
  const replies = [json({ error: 'overloaded' }, 500), DONE];
  const { ask, bodies } = await serverOf({}, { [CHAT]: by(() => replies.shift() ?? DONE) });
  expect(await ask({ messages: [{ role: 'system', content: 'S' }, ...HI] })).toBe('stop');
  const [first, second] = bodies(CHAT);
  expect(second).toEqual(first);
});

it.each([
  ['drops them', (body: Body) => JSON.stringify(body['messages']).length, true, 3],
  ['shows them', (body: Body) => JSON.stringify(body).length, false, 2],
  ['has a constant length', () => 9, false, 3],
  ['has no known length', () => 0, false, 1],
])('tools are written into the messages if a hidden template needs that (it %s)', async (_title, lengthOf, isWritten, probes) => {
  const reply = (body: Body): Reply => (body['stream'] ? DONE : json({ usage: { prompt_tokens: lengthOf(body) } }));
  const { ask, bodies } = await serverOf({ kind: 'vllm' }, { [CHAT]: by(reply) });
  const toolUse = { tools: [{ name: 'weather', parameters: '{}' }], choice: 'auto' as const, parallel: true };
  for (const fields of [{}, { toolUse }, { toolUse }]) expect(await ask({ messages: [...HI], ...fields })).toBe('stop');
  expect(JSON.stringify(bodies(CHAT).at(-1)?.['messages']).includes('weather')).toBe(isWritten);
  expect(bodies(CHAT)).toHaveLength(3 + probes);
});

it.each([
  ['drops them', (body: Body) => JSON.stringify(body['messages']).length, 1],
  ['shows them', (body: Body) => JSON.stringify(body).length, 1],
  ['has a constant length', () => 9, 0],
  ['has no known length', () => 0, 0],
  ['has no length with tools', (body: Body) => ('tools' in body ? 0 : 9), 0],
  ['refuses the probes', () => null, 0],
])('tools count as verified only if the probes show what a hidden template does (it %s)', async (_title, lengthOf, times) => {
  const usage = (length: number | null): Reply => (length === null ? json({}, 400) : json({ usage: { prompt_tokens: length } }));
  const { ask, onTemplate } = await serverOf({}, { [CHAT]: by((body) => (body['stream'] ? DONE : usage(lengthOf(body)))) });
  const toolUse = { tools: [{ name: 'weather', parameters: '{}' }], choice: 'auto' as const, parallel: true };
  expect(await ask({ messages: [...HI], toolUse })).toBe('stop');
  expect(onTemplate).toHaveBeenCalledTimes(times);
});
