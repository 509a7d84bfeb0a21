import type { ServerResponse } from 'node:http';

import { expect, it } from 'vitest';

import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import type { CompletionEnd } from '#agent/inference/http-engine/served-engine.ts';
import { createTokenBatcher } from '#agent/inference/token-batcher.ts';
import { completeByUpstream } from '#agent/inference/upstream/upstream-chat.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { SSE_KEEP_ALIVE } from '#gateway/inference/event-stream.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { asEvents, events, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const TEXT = { choices: [{ delta: { content: 'hello' }, finish_reason: null }], usage: { prompt_tokens: 7, completion_tokens: 1 } };
const END = { choices: [{ delta: {}, finish_reason: 'stop' }] };
const COUNT = { choices: [], usage: { prompt_tokens: 7, completion_tokens: 3 } };

/** A completion from a server that sends this and then keeps the connection open or closes it. */
async function answer(output: readonly unknown[], how: 'open' | 'cut') {
  return ask(events(output, how));
}

async function ask(reply: Reply, received: () => void = () => {}, sampling: Partial<SamplingOptions> = {}) {
  const host = virtualHost(1);
  const texts: string[] = [];
  const server = await scriptedHttp({ '/v1/chat/completions': reply });
  const end: Promise<CompletionEnd> = completeByUpstream(
    { host, http: createHttpClient(`${server.url}/v1`, undefined), model: 'm', kind: 'vllm' },
    {
      request: {
        messages: [{ role: 'user', content: 'hi' }],
        sampling: { maxTokens: 4, temperature: 0, topP: 1, seed: 1, stop: [], ...sampling },
      },
      options: { modelPath: '', contextSize: 512, sequences: 1, threads: 1, gpu: false, overheadBytes: 0 },
      batcher: createTokenBatcher(host, ({ text }) => void texts.push(text), 0),
      take: async () => {},
      onProgress: received,
      onPrompt() {},
      signal: new AbortController().signal,
    },
  );
  return { host, end, texts };
}

it('a completion is kept if its server sends no end-of-stream marker', async () => {
  const { host, end } = await answer([TEXT, END, COUNT], 'open');
  expect(await end).toMatchObject({ outcome: 'stop', promptTokens: 7, completionTokens: 3 });
  expect(host.pendingTimers).toBe(0);
});

it('a completion is kept if its server sends no usage either', async () => {
  const { host, end } = await answer([TEXT, END], 'open');
  await waitUntil('the count is waited for', () => host.pendingTimers > 0);
  await host.advance(1_000);
  expect(await end).toMatchObject({ outcome: 'stop', promptTokens: 7 });
});

it.each([{ prompt_tokens: 7 }, { prompt_tokens: 7, completion_tokens: 0 }])(
  'a completion is counted even if its server counts only the prompt',
  async (usage) => {
    const { end } = await answer([TEXT, TEXT, { ...END, usage }], 'open');
    expect(await end).toMatchObject({ outcome: 'stop', promptTokens: 7, completionTokens: 2 });
  },
);

it('a completion is kept if the connection breaks after its end', async () => {
  const { end } = await answer([TEXT, END], 'cut');
  expect(await end).toMatchObject({ outcome: 'stop', promptTokens: 7 });
});

it('an upstream grid is not considered dead while it sends keep-alives', async () => {
  const response = Promise.withResolvers<ServerResponse>();
  let signs = 0;
  const { end } = await ask(
    (opened) => response.resolve(opened),
    () => void (signs += 1),
  );
  const server = await response.promise;
  server.write(SSE_KEEP_ALIVE);
  await waitUntil('the server is heard', () => signs > 0);
  server.end(asEvents([TEXT, END, COUNT]));
  expect(await end).toMatchObject({ outcome: 'stop' });
});

it.each([
  ['END', true, 'helloEND'],
  ['END', false, 'hello'],
  [151_645, true, 'hello'],
])('reads the stop_reason %j of vLLM (includeStop: %s)', async (reason, includeStop, text) => {
  const last = { choices: [{ delta: {}, finish_reason: 'stop', stop_reason: reason }] };
  const { end, texts } = await ask(events([TEXT, last, COUNT], 'open'), undefined, { stop: ['END'], includeStop });
  await end;
  expect(texts.join('')).toBe(text);
});
