import { describe, expect, it, onTestFinished } from 'vitest';

import type { FromHost } from '#agent/inference/host-protocol.ts';
import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import { embeddingInputs } from '#agent/inference/http-engine/served-inputs.ts';
import { computeByHttp } from '#agent/inference/http-engine/served-tasks.ts';
import { upstream } from '#agent/inference/upstream/upstream.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { realHost } from '#runtime/host.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

const OPTIONS = { modelPath: '', contextSize: 512, sequences: 1, threads: 1, gpu: false, overheadBytes: 0 } as const;

/** Answers each input, the last one first. */
const embeddings: Reply = (response, { body }) => {
  const { input } = body as { input: unknown[] };
  const data = input.map((_, index) => ({ object: 'embedding', index, embedding: [3, 4 * (index + 1)] })).toReversed();
  response.end(JSON.stringify({ data, usage: { prompt_tokens: input.length } }));
};

/** The engine port's messages for a task on an upstream, up to its end. */
async function run(replies: Readonly<Record<string, Reply>>, task: ModelTask): Promise<FromHost[]> {
  const server = await scriptedHttp({ '/v1/models': json({ data: [{ id: 'm' }] }), ...replies });
  const output: FromHost[] = [];
  const over = Promise.withResolvers<void>();
  const exited = Promise.withResolvers<string>();
  const engine = upstream({ host: realHost(), url: `${server.url}/v1`, key: 'k', model: 'm' })({
    onMessage(message) {
      if (message.type === 'loaded') engine.send({ type: 'compute', id: 'one', task });
      if (message.type === 'values' || message.type === 'ended') output.push(message);
      if (message.type === 'ended') over.resolve();
    },
    onFault: over.reject,
    onLine() {},
    onExit: exited.resolve,
  });
  onTestFinished(async () => {
    engine.kill();
    await exited.promise;
  });
  engine.send({ type: 'load', options: OPTIONS });
  await over.promise;
  return output;
}

describe('a task on a served engine', () => {
  it('sends a causal model the name of a control token as text', async () => {
    const read = async (text: string, special: boolean) => (special && text === '<s>' ? [0] : [...Buffer.from(text)]);
    const tokenizer = { read, contextSize: 9, truncates: false, readsNamesAsText: true };
    expect(await embeddingInputs({ from: 0, items: ['<s>'] }, undefined, tokenizer)).toEqual([[60, 115, 62]]);
    expect(await embeddingInputs({ from: 0, items: ['s'] }, undefined, tokenizer)).toEqual(['s']);
    await expect(embeddingInputs({ from: 0, items: ['<ten bytes'] }, undefined, tokenizer)).rejects.toMatchObject({
      code: 'CONTEXT_LENGTH',
    });
  });

  it.each([
    [{ side: 'start' }, [{}, { truncate_prompt_tokens: -1, truncation_side: 'left' }]],
    [{ side: 'end', maxTokens: 8 }, [{ truncate_prompt_tokens: 8, truncation_side: 'right' }]],
  ] as const)('asks for the truncation %j only when that is needed', async (truncation, expected) => {
    const asked: unknown[] = [];
    const strict: Reply = (response, request) => {
      asked.push(request.body);
      if ('truncate_prompt_tokens' in (request.body as object)) return embeddings(response, request);
      response.writeHead(400).end(JSON.stringify({ error: { message: 'The input exceeds the context.' } }));
    };
    const output = await run({ '/v1/embeddings': strict }, { kind: 'embedding', inputs: ['long'], truncation });
    expect(output.at(-1)).toMatchObject({ end: { outcome: 'stop' } });
    expect(asked).toEqual(expected.map((fields) => ({ model: 'm', input: ['long'], encoding_format: 'float', ...fields })));
  });

  it('comes back as vectors of unit length, in the order of the inputs, however many there are', async () => {
    const inputs = [...Array.from({ length: 20 }, (_, i) => `text ${i}`), [1, 2, 3]];
    const output = await run({ '/v1/embeddings': embeddings }, { kind: 'embedding', inputs });
    const values = output.flatMap((message) => (message.type === 'values' ? message.values : []));
    expect(values.map(({ from, vectors }) => [from, vectors?.length])).toEqual([
      [0, 16],
      [16, 4],
      [20, 1],
    ]);
    const [first] = values[0]?.vectors ?? [];
    const vector = [...new Float32Array(Uint8Array.from(first ?? []).buffer)];
    expect(vector.map((value) => value.toFixed(3))).toEqual(['0.600', '0.800']);
    expect(output.at(-1)).toMatchObject({ end: { outcome: 'stop', promptTokens: 21 } });
  });

  it('comes back as document scores between 0 and 1, even from a server with another range', async () => {
    const results = [1, 0].map((index) => ({ index, relevance_score: index * 2 }));
    const task = { kind: 'rerank', query: 'q', documents: ['a', 'b'] } as const;
    const output = await run({ '/v1/rerank': json({ results }) }, { ...task, documents: [...task.documents] });
    expect(output[0]).toMatchObject({ values: { from: 0, scores: [0, 2] } });
    const server = await scriptedHttp({ '/v1/rerank': json({ results }) });
    const scores: number[] = [];
    const call = { model: 'm', prefix: '/v1', scoreOf: (score: number) => score / 2 } as const;
    await computeByHttp(createHttpClient(server.url, 'k'), call, {
      task: { ...task, documents: [...task.documents] },
      values: (values) => scores.push(...(values.scores ?? [])),
      onProgress() {},
      signal: new AbortController().signal,
    });
    expect(scores).toEqual([0, 1]);
  });

  it('accepts the token count of a document list under another name, as vLLM sends it', async () => {
    const rerank = json({ results: [{ index: 0, relevance_score: 0.5 }], usage: { total_tokens: 56 } });
    const output = await run({ '/v1/rerank': rerank }, { kind: 'rerank', query: 'q', documents: ['a'] });
    expect(output).toMatchObject([{ values: { scores: [0.5] } }, { end: { outcome: 'stop', promptTokens: 56 } }]);
  });

  it('fails permanently if the server does not support it, and is otherwise retryable', async () => {
    const task: ModelTask = { kind: 'embedding', inputs: ['a', 'b'] };
    const codeOf = async (replies: Readonly<Record<string, Reply>>, asked: ModelTask = task): Promise<unknown> =>
      (await run(replies, asked)).map((message) =>
        message.type === 'ended' && message.end.outcome === 'failed' ? message.end.code : '',
      )[0];
    expect(await codeOf({})).toBe('UNSUPPORTED');
    expect(await codeOf({ '/v1/embeddings': json({ error: { message: 'start it with --embeddings' } }, 501) })).toBe('UNSUPPORTED');
    expect(await codeOf({}, { kind: 'score', prompt: 'a', tokens: [1] })).toBe('UNSUPPORTED');
    expect(await codeOf({ '/v1/embeddings': json({ data: [{ index: 0, embedding: [1] }] }) })).toBe('UPSTREAM');
    expect(await codeOf({ '/v1/embeddings': json({ error: 'busy' }, 429) })).toBe('BUSY');
  });
});
