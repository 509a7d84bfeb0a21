import { describe, expect, it } from 'vitest';

import { createHttpClient, type ServedError } from '#agent/inference/http-engine/http-client.ts';
import type { Completion } from '#agent/inference/http-engine/served-engine.ts';
import { createTokenBatcher } from '#agent/inference/token-batcher.ts';
import { upstreamRequests } from '#agent/inference/upstream/upstream-backend.ts';
import { UNKNOWN_TRAITS } from '#agent/inference/upstream/upstream-traits.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { realHost } from '#runtime/host.ts';
import { events, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

/** Replies that the agent corrects or checks, because their server does not do what the built-in engine does. */

type Body = Record<string, unknown>;
const SHOWN = { showsSystem: true, showsLaterSystem: true, showsTools: true, showsCalls: true, showsResults: true };
const TRAITS = { ...UNKNOWN_TRAITS, template: { ...SHOWN, calls: undefined, reasoning: undefined } };
const TOOLS = {
  toolUse: { tools: [{ name: 'f', parameters: '{"type":"object"}', strict: true }], choice: 'auto', parallel: true },
} satisfies Partial<GenerationRequest>;
const HEAD = '<tool_call>\n{"name": "f", "arguments": ';

const END = { choices: [{ finish_reason: 'stop' }], usage: { prompt_tokens: 7, completion_tokens: 9 } };
const saying = (...texts: string[]): Reply => events([...texts.map((content) => ({ choices: [{ delta: { content } }] })), END]);
const calling = (json: string): Reply =>
  events([{ choices: [{ delta: { tool_calls: [{ function: { name: 'f', arguments: json } }] } }] }, END]);
const failing =
  (text: string): Reply =>
  (response) =>
    response.end(`data: {"error": "${text}"}\n\n`);

async function ask(
  reply: (body: Body) => Reply,
  sampling: Partial<SamplingOptions>,
  fields: Partial<GenerationRequest> = {},
  kind = TRAITS.kind,
) {
  const { url, calls } = await scriptedHttp({ '/v1/chat/completions': (response, call) => reply(call.body as Body)(response, call) });
  const clients = { root: createHttpClient(url, undefined), http: createHttpClient(`${url}/v1`, undefined) };
  const { complete } = upstreamRequests(
    { ...clients, host: realHost(), ping: async () => {}, onStall() {}, model: 'm' },
    { ...TRAITS, kind },
  );
  let text = '';
  const batcher = createTokenBatcher(realHost(), (batch) => void (text += batch.text));
  const request: GenerationRequest = {
    messages: [{ role: 'user', content: 'Go' }],
    sampling: { maxTokens: 100, temperature: 0, topP: 1, seed: 1, stop: [], ...sampling },
    givenFields: [],
    ...fields,
  };
  const rest = { take: async () => {}, onProgress() {}, onPrompt() {}, signal: new AbortController().signal };
  const end = await complete({ ...rest, request, batcher, options: {} as Completion['options'] }).catch(
    ({ code, message }: ServedError) => ({ code, message }),
  );
  batcher.flush();
  return { ...end, text, stops: calls.map(({ body }) => (body as Body)['stop']) };
}

describe('a stop string', () => {
  it.each([{}, { thinking: 'auto' as const }])('does not stay in the reply of a server that includes it (%j)', async (fields) => {
    const reply = await ask(() => saying('of F', 'rance'), { stop: ['Fra'] }, fields);
    expect(reply).toMatchObject({ outcome: 'stop', text: 'of ', promptTokens: 7, completionTokens: 9, stops: [['Fra']] });
  });

  it('ends the reply of a server that ignores it, and the prompt is still counted', async () => {
    const reply = await ask(() => saying('a', 'b', 'c', 'd'), { stop: ['b'] });
    expect(reply).toMatchObject({ outcome: 'stop', text: 'a', promptTokens: 7, completionTokens: 2 });
  });

  it('does not take away the end of a reply that only resembles it', async () => {
    expect(await ask(() => saying('a', 'b'), { stop: ['bc'] })).toMatchObject({ text: 'ab' });
  });

  it('is named although the server would not name it', async () => {
    const reply = await ask((body) => ('stop' in body ? saying('a') : saying('a', 'b', 'c')), { stop: ['b'], includeStop: true });
    expect(reply).toMatchObject({ outcome: 'stop', text: 'ab', promptTokens: 7 });
  });

  it('does not match the empty line after reasoning that the server leaves in the content', async () => {
    const reply = await ask(() => saying('<think>a</think>', '\n\n', 'b\n\nc'), { stop: ['\n\n'] }, { thinking: 'auto' });
    expect(reply).toMatchObject({ text: '<think>a</think>b' });
  });

  it('is counted by its length if the server joins events, and refuses to count the prompt', async () => {
    const fields = { messages: [{ role: 'user' as const, content: 'word'.repeat(500) }] };
    const reply = await ask(
      (body) => (body['max_tokens'] === 1 ? failing('busy') : saying('word'.repeat(200), '.', 'x')),
      { stop: ['.'], maxTokens: 300 },
      fields,
    );
    expect(reply).toMatchObject({ outcome: 'stop', promptTokens: 500, completionTokens: 200 });
  });

  it.each([
    ['llama-server', 'timings_per_token', (n: number) => ({ timings: { cache_n: 3, prompt_n: 4, predicted_n: n } })],
    ['vllm', 'continuous_usage_stats', (n: number) => ({ usage: { prompt_tokens: 7, completion_tokens: n } })],
  ] as const)('is counted by %s in each event', async (kind, field, counts) => {
    const stream = events(['a', 'b.', 'c'].map((content, at) => ({ choices: [{ delta: { content } }], ...counts(5 * (at + 1)) })));
    const reply = await ask((body) => (JSON.stringify(body).includes(field) ? stream : failing('no')), { stop: ['.'] }, {}, kind);
    expect(reply).toMatchObject({ outcome: 'stop', text: 'ab', promptTokens: 7, completionTokens: 10, stops: [['.']] });
  });

  it.each(['\n', 'name', '}'])('%j does not match the text that the agent writes around a call', async (stop) => {
    const reply = await ask(() => calling('{"city": "Paris"}'), { stop: [stop] }, TOOLS);
    expect(reply).toMatchObject({ outcome: 'stop', text: `${HEAD}{"city": "Paris"}}\n</tool_call>` });
  });

  it('cuts a call without adding to its arguments', async () => {
    const reply = await ask(() => calling('{"city": "Paris"}'), { stop: ['Paris'] }, TOOLS);
    expect(reply).toMatchObject({ outcome: 'stop', text: `${HEAD}{"city": "`, stops: [undefined] });
  });
});

it.each([
  ['{"a": "b', ''],
  ['{"a": 1', ''],
  ['{"a": 1,}', '}\n</tool_call>'],
])('the closing mark does not become a part of the arguments %s', async (json, close) => {
  const toolUse = { ...TOOLS.toolUse, tools: [{ name: 'f', parameters: '{}' }] };
  expect(await ask(() => calling(json), {}, { toolUse })).toMatchObject({ text: HEAD + json + close });
});

it('a reply without the requested log-probabilities is no success', async () => {
  expect(await ask(() => saying('a'), { logprobs: 0 })).toMatchObject({ code: 'PROMPT', message: expect.stringContaining('logprobs') });
});

describe('an error without a status', () => {
  const exceptProbe = (reply: Reply) => (body: Body) => (body['max_tokens'] === 1 ? saying('a') : reply);

  it.each(['`penalty` has to be positive', 'no key "a"'])('is a refusal if only this request gets it (%s)', async (text) => {
    const reply = await ask(exceptProbe(failing(text)), {});
    expect(reply).toMatchObject({ code: 'UNSUPPORTED', message: expect.stringContaining(JSON.stringify(text)) });
  });

  it('stays temporary if every request gets it, or if it names a shortage', async () => {
    expect(await ask(() => failing('device-side assert'), {})).toMatchObject({ code: 'UPSTREAM' });
    expect(await ask(exceptProbe(failing('CUDA out of memory')), {})).toMatchObject({ code: 'UPSTREAM' });
  });

  it('does not reach the client if it happens once', async () => {
    const replies = [failing('lost'), saying('a'), saying('b')];
    expect(await ask(() => replies.shift() ?? saying(), {})).toMatchObject({ outcome: 'stop', text: 'b' });
  });
});
