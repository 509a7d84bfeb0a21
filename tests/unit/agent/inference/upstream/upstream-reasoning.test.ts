import { expect, it } from 'vitest';

import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import { createTokenBatcher } from '#agent/inference/token-batcher.ts';
import { completeByOllama } from '#agent/inference/upstream/ollama-chat.ts';
import { completeByUpstream } from '#agent/inference/upstream/upstream-chat.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { type Call, events, json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

const ANSWER = events([
  { choices: [{ delta: { content: 'Yes' }, finish_reason: 'stop' }], usage: { prompt_tokens: 7, completion_tokens: 1 } },
]);
const effortOf = ({ body }: Call): unknown => (body as { reasoning_effort?: string }).reasoning_effort;

async function ask(reply: Reply, fields: Partial<GenerationRequest>, complete: typeof completeByOllama = completeByUpstream) {
  const host = virtualHost(1);
  const { url, calls } = await scriptedHttp({ '/chat/completions': reply, '/api/chat': reply });
  let text = '';
  const batcher = createTokenBatcher(host, (batch) => void (text += batch.text), 0);
  const end = await complete(
    { host, http: createHttpClient(url, undefined), model: 'm', canReason: true },
    {
      request: {
        messages: [{ role: 'user', content: 'hi' }],
        sampling: { maxTokens: 9, temperature: 0, topP: 1, seed: 1, stop: [] },
        ...fields,
      },
      options: { modelPath: '', contextSize: 512, sequences: 1, threads: 1, gpu: false, overheadBytes: 0 },
      batcher,
      take: async () => {},
      onProgress() {},
      onPrompt() {},
      signal: new AbortController().signal,
    },
  );
  batcher.flush();
  return { ...end, text, calls };
}

it('an upstream that refuses an effort gets the nearest one that it takes', async () => {
  const refusal = json({ error: 'Unexpected reasoning effort' }, 400);
  const { text, calls } = await ask((response, call) => (effortOf(call) === 'medium' ? ANSWER : refusal)(response, call), {
    thinking: 'high',
  });
  expect([text, ...calls.map(effortOf)]).toEqual(['Yes', 'high', 'xhigh', 'medium']);
  await expect(ask(refusal, { thinking: 'high' })).rejects.toMatchObject({ code: 'PROMPT' });
});

it('an unknown upstream gets a common level, and the variable `documents` unchanged', async () => {
  const { calls } = await ask(ANSWER, { thinking: 'max', templateArguments: '{"documents":["five"]}' });
  expect(calls).toMatchObject([{ body: { reasoning_effort: 'high', chat_template_kwargs: { documents: ['five'] } } }]);
});

it('an upstream that cannot turn reasoning off answers at its lowest level after the budget', async () => {
  const endless = events(Array.from('abc', (reasoning) => ({ choices: [{ delta: { reasoning } }] })));
  const replies: Record<string, Reply> = { high: endless, none: json({ error: 'Invalid value' }, 400), low: ANSWER };
  const reply: Reply = (response, call) => replies[String(effortOf(call))]?.(response, call);
  expect(await ask(reply, { thinking: 'high', reasoningBudget: 1 })).toMatchObject({ text: '<think>a</think>Yes' });
});

it('an upstream that reasons beyond the budget is asked for its answer', async () => {
  const endless = events(
    Array.from('abcde', (reasoning) => ({ choices: [{ delta: { reasoning } }] })),
    'open',
  );
  const reply: Reply = (response, call) => (effortOf(call) === 'none' ? ANSWER : endless)(response, call);
  expect(await ask(reply, { thinking: 'on', reasoningBudget: 3 })).toMatchObject({
    text: '<think>abc</think>Yes',
    completionTokens: 4,
    calls: [{}, { body: { max_tokens: 6, messages: [{ content: expect.stringContaining('\nabc\n') }] } }],
  });
});

it('Ollama gets documents as text, and its calls keep their digits', async () => {
  const line = '{"message":{"tool_calls":[{"function":{"name":"f","arguments":{"id":1846512345678901234}}}]},"done":true}\n';
  const { text, calls } = await ask(
    (response) => response.end(line),
    { needsDocuments: true, templateArguments: '{"documents":["five"]}' },
    completeByOllama,
  );
  expect(text).toContain('{"id":1846512345678901234}');
  expect(calls[0]?.body).toMatchObject({ messages: [{ role: 'system', content: expect.stringContaining('five') }, {}] });
});
