import { randomUUID } from 'node:crypto';

import fastify from 'fastify';
import { describe, expect, it, onTestFinished } from 'vitest';

import type { GenerationSink } from '#actors/generation/generation-sink.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { AdmissionControl } from '#gateway/inference/admission.ts';
import { serveCompletion } from '#gateway/inference/completion.ts';
import type { Dialect } from '#gateway/inference/dialect.ts';
import { ModelRefused } from '#gateway/inference/errors.ts';
import { KeptStreams } from '#gateway/inference/kept-streams.ts';
import { RefusedTurns } from '#gateway/inference/refused-turns.ts';
import { openReply } from '#gateway/inference/reply.ts';
import { GridError } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

type Generation = Parameters<GatewayArgs['generate']>[0];

const USED = { promptTokens: 10, completionTokens: 5, cachedTokens: 0 };
const describeError = (error: unknown): string =>
  error instanceof ModelRefused ? `${error.failure.code} of ${error.contextSize}` : (error as GridError).code;

/** A dialect that shares nothing with OpenAI's: any OpenAI wording in a response would come from the core. */
const plain: Dialect = {
  formatError: (error) => ({ status: 418, body: { trouble: describeError(error) } }),
  parse({ body }, { newSeed }) {
    const { model = 'm', stream = false, n = 1 } = body as { model?: string; stream?: boolean; n?: number };
    const texts = Array.from({ length: n }, () => '');
    return {
      id: 'plain-1',
      model,
      requests: [{ prompt: 'hi', sampling: { maxTokens: 500, temperature: 0, topP: 1, seed: newSeed(), stop: [] } }],
      n,
      quorum: 1,
      tier: 'default',
      stream,
      renderBody: () => ({
        text: (index, text) => void (texts[index] += text),
        finished: (index, reason) => void (texts[index] += `<${reason}>`),
        body: (usage) => ({ texts, tokens: usage.completionTokens }),
      }),
      renderEvents: (index) => ({
        begin: () => `begin ${index}\n\n`,
        text: (text) => `text ${text}\n\n`,
        finished: (reason) => `finished ${reason}\n\n`,
        end: (usage) => `end ${usage.completionTokens}\n\n`,
        failed: (error) => `failed ${describeError(error)}\n\n`,
      }),
      resumeState: (index, keepMs) => `choice ${index} for ${keepMs} ms`,
    };
  },
};

function answer(sink: GenerationSink): void {
  sink.started('device');
  sink.text('hello', 5, []);
  sink.ended({ finish: 'stop', device: 'device', ...USED });
}

/** An endpoint of the plain dialect. `generate` plays the part of each choice's generation actor. */
function endpointWith(generate: (sink: GenerationSink) => void) {
  const host = virtualHost(1);
  const generations: Generation[] = [];
  const found = { model: { name: 'm', sha256: '', contextSize: 512 }, pool: {} };
  const args = {
    host,
    randomId: randomUUID,
    foundModels: { find: (name: string) => (name === 'm' ? found : undefined) },
    models: { find: async () => null, names: async () => [found] },
    generate(generation: Generation) {
      generations.push(generation);
      queueMicrotask(() => generate(generation.sink));
      return { cancel() {}, refused() {} };
    },
  } as unknown as GatewayArgs;
  const limits = { requestsPerMinute: null, tokensPerMinute: 10_000, monthlyTokens: null };
  const admission = new AdmissionControl({ keyLimits: async () => limits, usageSums: async () => [] }, host.clock);
  const context = { args, admission, streams: new KeptStreams(host), refusedTurns: new RefusedTurns() };
  const by = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;
  const app = fastify();
  onTestFinished(() => app.close());
  app.post('/', (request, reply) => serveCompletion(context, plain, { by, body: request.body, requestId: randomUUID() }, reply));
  app.setErrorHandler((error, _request, reply) => reply.code(418).send(plain.formatError(error, '').body));
  const ask = (payload: object, headers: Record<string, string> = {}) => app.inject({ method: 'POST', url: '/', payload, headers });
  return { ask, generations };
}

describe('the completion core', () => {
  it('sends the body that the dialect renders, with the device and one receipt per choice', async () => {
    const response = await endpointWith(answer).ask({ n: 2 });
    expect(response.json()).toEqual({ texts: ['hello<stop>', 'hello<stop>'], tokens: 10 });
    expect(response.headers['x-corpgrid-device']).toBe('device');
    expect(String(response.headers['x-corpgrid-receipt']).split(', ')).toHaveLength(2);
  });

  it('does not report a prompt as cached if one choice has computed it for the others', async () => {
    const sink = { started() {}, text() {}, finished() {} };
    const reply = openReply({ choices: 3, n: 3, sink, refused: () => new Error('refused') });
    for (const [index, cachedTokens] of [9, 2, 9].entries())
      reply.sinkOf(index).ended({ finish: 'stop', device: 'd', ...USED, cachedTokens });
    expect((await reply.over).usage).toMatchObject({ promptTokens: 10, cachedTokens: 2 });
  });

  it('streams the events that the dialect renders, and nothing else', async () => {
    const response = await endpointWith(answer).ask({ stream: true });
    expect(response.body).toBe('begin 0\n\ntext hello\n\nfinished stop\n\nend 5\n\n');
  });

  it.each([false, true])('has the dialect format a refusal that precedes the first event (stream: %s)', async (stream) => {
    const { ask } = endpointWith((sink) => sink.refused({ code: 'CONTEXT_LENGTH', promptTokens: 900, reason: 'too long' }));
    const response = await ask({ stream });
    expect([response.statusCode, response.json()]).toEqual([418, { trouble: 'CONTEXT_LENGTH of 512' }]);
  });

  it('has the dialect render a failure in the middle of a stream', async () => {
    const { ask } = endpointWith((sink) => {
      sink.text('hel', 1, []);
      sink.failed(new GridError('MODEL_FAILED', 'the engine crashed'));
    });
    expect((await ask({ stream: true })).body).toBe('begin 0\n\ntext hel\n\nfailed MODEL_FAILED\n\n');
  });

  it('throws a typed error for an unknown model', async () => {
    expect((await endpointWith(answer).ask({ model: 'other' })).json()).toEqual({ trouble: 'NOT_FOUND' });
  });

  it('gives each generation of a resumable stream the dialect’s state', async () => {
    const { ask, generations } = endpointWith(answer);
    const response = await ask({ stream: true, n: 2 }, { 'x-corpgrid-keep': '30' });
    expect(response.headers['x-corpgrid-stream']).toBe('plain-1');
    expect(generations.map(({ shown }) => shown)).toEqual(['choice 0 for 30000 ms', 'choice 1 for 30000 ms']);
  });

  it.each([false, true])('charges the key for the tokens used, not for those reserved (stream: %s)', async (stream) => {
    const { ask } = endpointWith(answer);
    const remaining = async (): Promise<number> => Number((await ask({ stream })).headers['x-ratelimit-remaining-tokens']);
    expect((await remaining()) - (await remaining())).toBe(USED.promptTokens + USED.completionTokens);
  });
});

it.each([false, true])('does not name a device that the completion left before its first token (stream: %s)', async (stream) => {
  const { ask } = endpointWith((sink) => {
    sink.started('lost');
    answer(sink);
  });
  expect((await ask({ stream })).headers['x-corpgrid-device']).toBe('device');
});
