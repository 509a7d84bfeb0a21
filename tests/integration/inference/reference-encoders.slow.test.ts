import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type HubDouble, startHubDouble } from '#tests/support/hub-double.ts';
import { hubFolder, hubModel } from '#tests/support/hub-models.ts';
import { onnxRepository } from '#tests/support/onnx-models.ts';
import { type ReferenceResult, sentenceTransformers } from '#tests/support/sentence-transformers.ts';

import { call, newKey } from '../gateway/visitors.ts';

/** Trained embedding models and a cross-encoder in F32, on both engines of a real grid, against Sentence Transformers. */

const EMBEDDERS = [
  'sentence-transformers/all-MiniLM-L6-v2',
  'intfloat/e5-small-v2',
  // It has no Normalize module, and a SentencePiece vocabulary.
  'sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2',
];
const RERANKER = 'cross-encoder/ms-marco-MiniLM-L6-v2';
/** llama.cpp does not have its architecture. */
const MPNET = 'sentence-transformers/all-mpnet-base-v2';
const onBoth = (repository: string): string[][] => ['llama.cpp', 'onnx'].map((engine) => [repository, engine]);

const DOCUMENTS = [
  'The lighthouse keeper climbs the stairs every evening to light the lamp.',
  'Berlin has about 3.7 million inhabitants, and is the largest city of Germany.',
  'Many people visit the museums of Berlin.',
  'Bake the bread for forty minutes, until its crust is brown.',
  "query: what's `a[i] += 2 * $x`?  \n",
  'Les élèves déjeunent près de la forêt, où Zoë a vu un cœur. Straße, ĞÜŞİÖÇ, Việt Nam.',
  'Смотритель маяка каждый вечер зажигает лампу. ΟΔΥΣΣΕΥΣ και Πηνελόπη.',
  '灯台守は毎晩ランプを灯します。柏林有三百七十万居民。',
  '등대지기는 매일 저녁 등불을 켭니다.',
  'प्रकाशस्तंभ का रखवाला हर शाम दीपक जलाता है। ผู้ดูแลประภาคาร حارس المنارة',
  'Good news 🎉👩‍🔬 for ｆｕｌｌ-width ﬁles\u00a0and\u200bhidden\u0007marks',
  `A title [SEP] and a checksum ${'0123456789abcdef'.repeat(8)}`,
  '',
  ' \n',
  Array.from({ length: 90 }, (_, day) => `On day ${day} the keeper counted ${(day * 7) % 13} ships.`).join(' '),
  `${'Der Wärter zählt die Schiffe vor Rügen. '.repeat(30)}${'베를린의 인구는 많습니다. '.repeat(60)}`,
];
const QUERIES = ['How many people live in Berlin?', 'who lights the lamp', `which ships ${'came and went on which day '.repeat(70)}`];

const files = new Map<string, string>();
const references = new Map<string, ReferenceResult[]>();
let hub: HubDouble;
let grid: Grid;
let key = '';

beforeAll(async () => {
  const repositories = [...EMBEDDERS, RERANKER, MPNET];
  for (const repository of [...EMBEDDERS, RERANKER]) files.set(repository, await hubModel(repository, 'F32'));
  const pairs = QUERIES.flatMap((query) => DOCUMENTS.map((document) => [query, document] as const));
  const tasks = await Promise.all(
    repositories.map(async (name) => ({ folder: await hubFolder(name), ...(name === RERANKER ? { pairs } : { texts: DOCUMENTS }) })),
  );
  for (const [i, results] of (await sentenceTransformers(tasks)).entries()) references.set(repositories[i] ?? '', results);
  hub = await startHubDouble();
  grid = await startGrid({ environment: { HF_ENDPOINT: hub.url } });
  const { device } = await grid.startAgent('one', { slots: 0, models: [...files.values()], threads: 1 });
  await untilPresent(grid, [device]);
  ({ key } = await newKey(grid, 'search'));
  for (const repository of repositories) {
    hub.repositories.set(repository, { files: await onnxRepository(repository) });
    const pulled = await grid.corpgrid('models', 'pull', `hf:${repository}`, '--name', repository);
    expect(pulled).toMatchObject({ code: 0, stderr: expect.stringContaining('runs on ONNX Runtime') });
  }
}, 1_200_000);
afterAll(async () => {
  await hub.close();
  await endWithoutLeak(grid);
});

function modelOf(repository: string, engine: string): string {
  return engine === 'onnx' ? repository : path.basename(files.get(repository) ?? '', '.gguf');
}

async function ask<T>(endpoint: string, model: string, fields: object): Promise<T & { usage: { prompt_tokens: number } }> {
  const body = { model, ...fields };
  const { status, body: answer } = await call(grid.url, 'POST', `/v1/${endpoint}`, { key, body });
  expect(status, JSON.stringify(answer)).toBe(200);
  return answer as T & { usage: { prompt_tokens: number } };
}

const tokenCount = (results: readonly ReferenceResult[]): number => results.reduce((sum, { tokens }) => sum + tokens.length, 0);

describe.each([...EMBEDDERS.flatMap(onBoth), [MPNET, 'onnx']])('%s on %s', (repository, engine) => {
  it('has the tokens of the reference', async () => {
    for (const [i, { tokens: expected }] of (references.get(repository) ?? expect.unreachable()).entries()) {
      const { tokens } = await ask<{ tokens: number[] }>('tokenize', modelOf(repository, engine), { prompt: DOCUMENTS[i]?.trim() });
      // The reference has truncated a long text before its last token.
      expect(tokens.toSpliced(expected.length - 1, tokens.length - expected.length), DOCUMENTS[i]).toEqual(expected);
    }
  });

  it('has its vectors, in direction and length', async () => {
    const expected = references.get(repository) ?? [];
    const { data, usage } = await ask<{ data: { embedding: number[] }[] }>('embeddings', modelOf(repository, engine), {
      input: DOCUMENTS,
      truncate: true,
    });
    expect([data.length, usage.prompt_tokens]).toEqual([DOCUMENTS.length, tokenCount(expected)]);
    for (const [i, { embedding }] of data.entries()) {
      const reference = expected[i]?.output ?? [];
      const [length, wanted] = [Math.hypot(...embedding), Math.hypot(...reference)];
      const cosine = embedding.reduce((sum, value, n) => sum + value * (reference[n] ?? Number.NaN), 0) / length / wanted;
      expect(cosine, DOCUMENTS[i]).toBeGreaterThanOrEqual(0.9999);
      expect(length / wanted, DOCUMENTS[i]).toBeCloseTo(1, 2);
    }
  });
});

describe.each(onBoth(RERANKER))('%s on %s', (repository, engine) => {
  it.each([...QUERIES.keys()])('has the scores and the order of the reference for query %i', async (n) => {
    const expected = references.get(RERANKER)?.slice(n * DOCUMENTS.length, (n + 1) * DOCUMENTS.length) ?? [];
    const logits = expected.map(({ output: [logit = Number.NaN] }) => logit);
    const fields = { query: QUERIES[n], documents: DOCUMENTS, truncate: true, raw_scores: true };
    const { results, usage } = await ask<{ results: { index: number; relevance_score: number }[] }>(
      'rerank',
      modelOf(repository, engine),
      fields,
    );
    expect(usage.prompt_tokens).toBe(tokenCount(expected));
    for (const { index, relevance_score: score } of results) expect(Math.abs(score - (logits[index] ?? Number.NaN))).toBeLessThan(0.02);
    expect(results.map(({ index }) => logits[index])).toEqual(logits.toSorted((a, b) => b - a));
  });
});
