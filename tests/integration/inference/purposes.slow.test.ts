import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { TaskValues } from '#agent/inference/host-protocol.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { BERT_CONTEXT, BERT_WIDTH, type TinyBertOptions, writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';

async function bert(options: TinyBertOptions): Promise<InferenceHost> {
  const file = path.join(await temporaryFolder('bert'), 'bert.gguf');
  writeTinyBert(file, options);
  const { model } = await modelOnTrial(file);
  await model.load();
  return model;
}

function compute(model: InferenceHost, task: ModelTask): Promise<{ values: TaskValues[]; end: GenerationOutcome }> {
  const values: TaskValues[] = [];
  return new Promise((resolve) => {
    const sink = {
      tokens() {},
      values: (v: TaskValues) => void values.push(v),
      ended: (end: GenerationOutcome) => resolve({ values, end }),
    };
    model.compute({ generation: randomUUID(), task }, sink);
  });
}

function answer(model: InferenceHost, request: Pick<GenerationRequest, 'messages' | 'prompt'>): Promise<GenerationOutcome> {
  return new Promise((resolve) => {
    model.generate(
      { generation: randomUUID(), request: { ...request, sampling: sampling({ maxTokens: 4 }) } },
      { tokens() {}, ended: resolve },
    );
  });
}

const HELLO = { messages: [{ role: 'user' as const, content: 'hello' }] };

describe('models that are not chat models', () => {
  it('compute embeddings, and refuse what they cannot do', async () => {
    const model = await bert({});
    const { values, end } = await compute(model, { kind: 'embedding', inputs: ['the old fox', 'a red tree', 'the old fox'] });
    expect(end).toMatchObject({ outcome: 'stop' });
    const [fox, tree, again] = values.flatMap((v) => v.vectors ?? []).map((bytes) => [...new Float32Array(Uint8Array.from(bytes).buffer)]);
    expect(fox).toHaveLength(BERT_WIDTH);
    expect(again).toEqual(fox);
    expect(tree).not.toEqual(fox);
    // It has fewer positions than the requested context.
    const long = await compute(model, { kind: 'embedding', inputs: ['fox '.repeat(BERT_CONTEXT)] });
    expect(long.end).toMatchObject({ code: 'CONTEXT_LENGTH' });
    for (const request of [HELLO, { prompt: 'the' }]) expect(await answer(model, request)).toMatchObject({ code: 'UNSUPPORTED' });
    expect((await compute(model, { kind: 'rerank', query: 'a', documents: ['b'] })).end).toMatchObject({ code: 'UNSUPPORTED' });
    expect((await compute(model, { kind: 'embedding', inputs: ['still here'] })).end).toMatchObject({ outcome: 'stop' });
  });

  it('score documents for a query', async () => {
    const model = await bert({ reranks: true });
    const documents = ['the fox ran to the river', 'stars', 'the fox ran to the river'];
    const { values, end } = await compute(model, { kind: 'rerank', query: 'fox', documents });
    expect(end).toMatchObject({ outcome: 'stop' });
    const scores = values.flatMap((v) => v.scores ?? []);
    expect(scores).toHaveLength(3);
    expect(scores[0]).toBe(scores[2]);
    expect(scores[0]).not.toBe(scores[1]);
    for (const score of scores) expect(score > 0 && score < 1).toBe(true);
    // Its score must not be returned as a vector with one element.
    const vector = await compute(model, { kind: 'embedding', inputs: ['fox'] });
    expect(vector.end).toMatchObject({ code: 'UNSUPPORTED', reason: expect.stringContaining('is a reranker') });
  });

  it('continue a prompt without a chat template, and refuse messages', async () => {
    const { model } = await modelOnTrial({ withoutTemplate: true });
    await model.load();
    expect(await answer(model, HELLO)).toMatchObject({ code: 'UNSUPPORTED', reason: expect.stringContaining('no chat template') });
    expect(await answer(model, { prompt: 'the fox' })).toMatchObject({ outcome: 'length', completionTokens: 4 });
  });
});
