import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { expect, it } from 'vitest';

import { BERT_CONTEXT, writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial } from '../model-on-trial.ts';

it('an instruction replaces that of a reranker’s template, and stays text', async () => {
  const file = path.join(await temporaryFolder('reranker'), 'ranker.gguf');
  writeTinyBert(file, { reranks: true, template: '<|im_start|><Instruct>: Search.\n<Query>: {query}\n{document}<|im_end|>' });
  const { model } = await modelOnTrial(file, { contextSize: BERT_CONTEXT });
  await model.load();
  async function scoreOf(instruction?: string): Promise<number[]> {
    const task = { kind: 'rerank' as const, query: 'fox', documents: ['tree'], ...(instruction && { instruction }) };
    const scores: number[] = [];
    await new Promise((ended) => {
      model.compute({ generation: randomUUID(), task }, { tokens() {}, values: (values) => scores.push(...(values.scores ?? [])), ended });
    });
    expect(scores).toHaveLength(1);
    return scores;
  }
  expect(await scoreOf('Search.')).toEqual(await scoreOf());
  expect(await scoreOf('Judge.')).not.toEqual(await scoreOf());
  expect(await scoreOf('{query}')).not.toEqual(await scoreOf('fox'));
});
