import { randomUUID } from 'node:crypto';

import fastify from 'fastify';
import { expect, it } from 'vitest';

import type { GenerationSink } from '#actors/generation/generation-sink.ts';
import { KeptResponses } from '#gateway/dialects/openai/responses/kept-responses.ts';
import { responsesDialect } from '#gateway/dialects/openai/responses/responses.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { AdmissionControl } from '#gateway/inference/admission.ts';
import { serveCompletion } from '#gateway/inference/completion.ts';
import { KeptStreams } from '#gateway/inference/kept-streams.ts';
import { RefusedTurns } from '#gateway/inference/refused-turns.ts';
import { realHost } from '#runtime/host.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const USED = { promptTokens: 10, completionTokens: 5, cachedTokens: 0 };

/** `POST /v1/responses` for a key with this many tokens a minute, served by a machine with arbitrary output. */
async function endpointWith(say: (sink: GenerationSink) => void, tokensPerMinute: number | null = null) {
  const host = realHost();
  const limits = { requestsPerMinute: null, tokensPerMinute, monthlyTokens: null };
  const found = { model: { name: 'm', sha256: '', contextSize: 4_096 }, pool: {} };
  const args = {
    host,
    randomId: randomUUID,
    foundModels: { find: () => found },
    generate({ sink }: Parameters<GatewayArgs['generate']>[0]) {
      queueMicrotask(() => say(sink));
      return { cancel() {}, refused() {} };
    },
  } as unknown as GatewayArgs;
  const admission = new AdmissionControl({ keyLimits: async () => limits, usageSums: async () => [] }, host.clock);
  const responses = new KeptResponses(host, 60_000);
  const context = { args, admission, streams: new KeptStreams(host), refusedTurns: new RefusedTurns() };
  const by = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;
  const app = fastify();
  app.post('/', (request, reply) =>
    serveCompletion(context, responsesDialect(responses), { by, body: request.body, requestId: randomUUID() }, reply),
  );
  app.setErrorHandler((error, _request, reply) => reply.code(400).send({ refused: String(error) }));
  return async (body: object) => {
    const { body: text } = await app.inject({ method: 'POST', url: '/', payload: { model: 'm', input: 'hi', ...body } });
    return text;
  };
}

it.each([false, true])('a response with a malformed name is returned, and can be continued (stream: %s)', async (stream) => {
  // A lone surrogate.
  const name = String.raw`x\ud800`;
  const ask = await endpointWith((sink) => {
    sink.started('device');
    sink.text(`<tool_call>\n{"name": "${name}", "arguments": {}}\n</tool_call>`, 5, []);
    sink.ended({ finish: 'stop', device: 'device', ...USED });
  });
  const answer = await ask({ stream, tools: [{ type: 'function', name: 'add' }] });
  expect(answer).toContain(name);
  expect(answer).toContain('"status":"completed"');
  const [, id = ''] = /"id":"(resp_\w+)"/.exec(answer) ?? [];
  expect(await ask({ previous_response_id: id })).toContain('"status":"completed"');
});

it('a response that no request could contain is returned but cannot be referenced', async () => {
  const ask = await endpointWith((sink) => {
    sink.text('a'.repeat(1_000_001), 5, []);
    sink.ended({ finish: 'stop', device: 'device', ...USED });
  });
  const [, id = ''] = /"id":"(resp_\w+)"/.exec(await ask({})) ?? [];
  expect(await ask({ previous_response_id: id })).toContain(`'${id}' not found`);
});

it('referenced items count towards the key’s token limit before the request is served', async () => {
  const waiting: GenerationSink[] = [];
  const ask = await endpointWith((sink) => void waiting.push(sink), 10_000);
  const answerFirst = async (): Promise<void> => {
    await waitUntil('it is asked', () => waiting.length === 1);
    const sink = waiting.shift();
    sink?.started('device');
    sink?.ended({ finish: 'stop', device: 'device', ...USED });
  };
  const [first] = await Promise.all([ask({ input: 'x'.repeat(30_000), max_output_tokens: 10 }), answerFirst()]);
  const next = { previous_response_id: (JSON.parse(first) as { id: string }).id, max_output_tokens: 10 };
  const second = ask(next);
  await waitUntil('it is asked again', () => waiting.length === 1);
  expect(await ask(next)).toContain('Rate limit reached');
  await Promise.all([second, answerFirst()]);
});
