import { randomUUID } from 'node:crypto';

import Anthropic from '@anthropic-ai/sdk';
import fastify from 'fastify';
import OpenAI from 'openai';
import { expect, it, onTestFinished } from 'vitest';

import type { GenerationSink } from '#actors/generation/generation-sink.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { messagesDialect } from '#gateway/dialects/anthropic/messages.ts';
import { KeptResponses } from '#gateway/dialects/openai/responses/kept-responses.ts';
import { responsesDialect } from '#gateway/dialects/openai/responses/responses.ts';
import { AdmissionControl } from '#gateway/inference/admission.ts';
import { serveCompletion } from '#gateway/inference/completion.ts';
import type { Dialect } from '#gateway/inference/dialect.ts';
import { KEEP_ALIVE_MS } from '#gateway/inference/event-stream.ts';
import { KeptStreams } from '#gateway/inference/kept-streams.ts';
import { RefusedTurns } from '#gateway/inference/refused-turns.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

/** The resumable stream of a completion that is silent for two intervals before its first token, and for two in the middle of its text. */
async function slowStream(dialect: Dialect, payload: object): Promise<string> {
  const host = virtualHost(1);
  const begun = Promise.withResolvers<GenerationSink>();
  const args = {
    host,
    randomId: randomUUID,
    foundModels: { find: () => ({ model: { name: 'm', sha256: '', contextSize: 512 }, pool: {} }) },
    generate({ sink }: Parameters<GatewayArgs['generate']>[0]) {
      begun.resolve(sink);
      return { cancel() {}, refused() {} };
    },
  } as unknown as GatewayArgs;
  const limits = { requestsPerMinute: null, tokensPerMinute: null, monthlyTokens: null };
  const admission = new AdmissionControl({ keyLimits: async () => limits, usageSums: async () => [] }, host.clock);
  const by = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;
  const context = { args, admission, streams: new KeptStreams(host), refusedTurns: new RefusedTurns() };
  const app = fastify();
  onTestFinished(() => app.close());
  app.post('/', (request, reply) => serveCompletion(context, dialect, { by, body: request.body, requestId: randomUUID() }, reply));
  const headers = { 'x-corpgrid-keep': '30' };
  const response = app
    .inject({ method: 'POST', url: '/', headers, payload: { model: 'm', stream: true, ...payload } })
    .then(({ body }) => body);
  const sink = await begun.promise;
  const wait = async (): Promise<void> => {
    for (let interval = 0; interval < 2; interval++) {
      // The connection drains in real time.
      await new Promise(setImmediate);
      await host.advance(KEEP_ALIVE_MS);
    }
  };
  await wait();
  sink.prompt?.(30);
  sink.text('Hel', 1, []);
  await wait();
  sink.text('lo', 1, []);
  sink.ended({ finish: 'stop', device: 'd', promptTokens: 30, completionTokens: 2, cachedTokens: 20 });
  return response;
}

const serving = (body: string) => ({
  apiKey: 'key',
  baseURL: 'http://127.0.0.1',
  fetch: async () => new Response(body, { headers: { 'content-type': 'text/event-stream' } }),
});
/** The events without an id, which are not part of the resumable stream. */
const keepAlivesOf = (body: string): string[] => body.split('\n\n').filter((event) => event.startsWith('event: '));

it('a silent Responses stream repeats response.in_progress, which leaves the client’s copy of the response intact', async () => {
  const body = await slowStream(responsesDialect(new KeptResponses(virtualHost(1), 0)), { input: 'hi' });
  expect(keepAlivesOf(body).map((event) => event.split('\n')[0])).toEqual(Array.from({ length: 3 }, () => 'event: response.in_progress'));
  const numbers = Array.from(body.matchAll(/^id: .*\n.*\n.*?"sequence_number":(\d+)/gm), ([, number]) => Number(number));
  expect(numbers).toEqual(Array.from({ length: 10 }, (_, at) => at));
  const stream = new OpenAI(serving(body)).responses.stream({ model: 'm', input: 'hi' });
  const snapshots: string[] = [];
  stream.on('response.output_text.delta', ({ snapshot }) => snapshots.push(snapshot));
  expect([(await stream.finalResponse()).output_text, snapshots]).toEqual(['Hello', ['Hel', 'Hello']]);
});

it('a silent Messages stream has pings, and its message_start still has the length of the prompt', async () => {
  const request = { model: 'm', max_tokens: 9, messages: [{ role: 'user' as const, content: 'hi' }] };
  const body = await slowStream(messagesDialect, request);
  expect(keepAlivesOf(body)).toEqual(Array.from({ length: 3 }, () => 'event: ping\ndata: {"type":"ping"}'));
  expect(body).toMatch(/"type":"message_start".*"input_tokens":30,/);
  expect(await new Anthropic(serving(body)).messages.stream(request).finalMessage()).toMatchObject({
    content: [{ text: 'Hello' }],
    usage: { input_tokens: 10, cache_read_input_tokens: 20 },
  });
});
