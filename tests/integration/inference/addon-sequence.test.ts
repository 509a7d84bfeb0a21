import path from 'node:path';

import {
  getLlama,
  type Llama,
  type LlamaContext,
  LlamaLogLevel,
  type SequenceEvaluateOptions,
  type Token,
  TokenBias,
} from 'node-llama-cpp';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { addonSequences } from '#agent/inference/llama-cpp/addon-sequence.ts';
import { addonContextOf } from '#agent/inference/llama-cpp/addon.ts';
import { Batches } from '#agent/inference/llama-cpp/batches.ts';
import { createGrammars, engineStateOf } from '#agent/inference/llama-cpp/grammar.ts';
import { promptPieces } from '#agent/inference/llama-cpp/rounds.ts';
import { type SamplerSettings, type Sequence, UNFILTERED } from '#agent/inference/llama-cpp/sequence.ts';
import { SLIDING_WINDOW, writeSplitModel } from '#tests/support/gguf/split-models.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const SIZE = 64;
const tokensOf = (length: number, from = 0): Token[] => Array.from({ length }, (_, n) => (270 + ((from + n * 7) % 60)) as Token);
const PROMPT = tokensOf(3);

let llama: Llama;
beforeAll(async () => {
  llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, progressLogs: false, logLevel: LlamaLogLevel.disabled });
});
afterAll(() => llama.dispose());

async function setUp(write: (file: string) => void = writeTinyLlama, window = 0, checkpoints = { count: 4, bytes: Infinity }) {
  const modelPath = path.join(await temporaryFolder('addon-sequence'), 'tiny.gguf');
  write(modelPath);
  const model = await llama.loadModel({ modelPath });
  onTestFinished(() => model.dispose());
  async function newContext(): Promise<LlamaContext> {
    const made = await model.createContext({ contextSize: 512, batchSize: SIZE, threads: 1, sequences: 3 });
    onTestFinished(() => made.dispose());
    return made;
  }
  const context = addonContextOf(await newContext());
  const seen = { batches: 0 };
  const batches = new Batches({
    context,
    size: SIZE,
    order: { apart: false },
    threads: () => 1,
    isSerial: false,
    onBatch: () => (seen.batches += 1),
  });
  const piecesOf = (tokens: readonly Token[]) => promptPieces(tokens, { size: SIZE, sequences: 0 });
  const read = async (sequence: Sequence, tokens: readonly Token[]): Promise<void> => {
    for (const piece of piecesOf(tokens)) await sequence.append(piece);
  };
  return {
    model,
    newContext,
    seen,
    read,
    open: addonSequences({ model, context, batches, contextSize: 512, window, checkpoints, cacheBytes: () => 0, piecesOf }),
  };
}

const FREE = { temperature: 1.5, topK: null, topP: 1, minP: 0 };
const REPETITION = { penalty: 1.6, frequencyPenalty: 0.3, presencePenalty: 0.2 };

it.each<{ what: string; settings: SamplerSettings; grammar?: string }>([
  { what: 'the likeliest token', settings: { ...FREE, temperature: 0 } },
  { what: 'the whole vocabulary', settings: FREE },
  { what: 'the sorted vocabulary', settings: { ...FREE, topK: 0 } },
  { what: 'filters', settings: { temperature: 2, topK: 30, topP: 0.9, minP: 0.01 } },
  { what: 'biases', settings: { ...FREE, biases: () => new Map([[280, 6], [281, -100]]) } }, // prettier-ignore
  { what: 'penalties', settings: { ...FREE, repetition: { ...REPETITION, tokens: () => tokensOf(70) } } },
  { what: 'a grammar', settings: FREE, grammar: 'root ::= [a-m]{200}' },
])('draws the tokens of the library’s public API, which released agents use, with $what', async ({ settings, grammar }) => {
  const { model, newContext, open } = await setUp();
  const newGrammar = () => (grammar === undefined ? undefined : createGrammars(llama, model)(grammar));
  const { biases, repetition, topK, ...plain } = settings;
  const theirGrammar = newGrammar();
  const options: SequenceEvaluateOptions = {
    ...plain,
    // For null, which its types do not allow, the library uses no top-k.
    topK: topK as number,
    yieldEogToken: true,
    ...(biases && { tokenBias: Object.assign(TokenBias.for(model), { _biases: biases() }) }),
    ...(repetition && { repeatPenalty: { ...REPETITION, punishTokens: tokensOf(70) } }),
    ...(theirGrammar && { grammarEvaluationState: engineStateOf(theirGrammar) }),
  };
  const theirs = (await newContext()).getSequence();
  const run = open().startRun(settings, newGrammar());
  let previous = PROMPT;
  for (let seed = 1; seed <= 24; seed++) {
    const library = theirs.evaluate(previous, { ...options, seed });
    const { value: expected } = await library.next();
    await library.return();
    expect(await run.next(previous, () => seed)).toBe(expected);
    previous = [expected as Token];
  }
  await run.end();
});

it('gives the library’s distribution', async () => {
  const { newContext, open } = await setUp();
  const theirs = (await newContext()).getSequence();
  const { value } = await theirs.evaluateWithMetadata(PROMPT, { probabilities: true }, { ...UNFILTERED, topK: 0 }).next();
  const read = { result: 'distribution', sampler: UNFILTERED } as const;
  const rows = await open().predict(PROMPT.map((token, at) => (at === PROMPT.length - 1 ? { token, read } : { token })));
  expect([...(rows.at(-1)?.distribution ?? [])]).toEqual([...(value?.probabilities ?? [0])]);
});

/** The five likeliest tokens after each of `tokens`. */
async function likeliestAfter(sequence: Sequence, tokens: readonly Token[]): Promise<number[][]> {
  const read = { result: 'distribution', sampler: { ...UNFILTERED, topK: 5 } } as const;
  const predictions = await sequence.predict(tokens.map((token) => ({ token, read })));
  return predictions.map((prediction) => [...(prediction?.distribution?.keys() ?? [])]);
}

it('sequences that share a batch each read their own rows', async () => {
  const { open, seen } = await setUp();
  const parts = [open(), open(), open()].map((sequence, n) => ({ sequence, tokens: tokensOf(5 - n, n) }));
  const together = await Promise.all(parts.map(({ sequence, tokens }) => likeliestAfter(sequence, tokens)));
  expect(seen.batches).toBe(1);
  for (const [n, { sequence, tokens }] of parts.entries()) {
    await sequence.truncate(0);
    expect(together[n]).toEqual(await likeliestAfter(sequence, tokens));
  }
});

it.each([
  { cache: 'a full KV cache', architecture: 'qwen3', window: 0, rereads: [0, 0] },
  { cache: 'a sliding window', architecture: 'gemma3', window: SLIDING_WINDOW, rereads: [2, 1] },
  { cache: 'a recurrent state', architecture: 'qwen35', window: 0, rereads: [2, 1] },
] as const)('a sequence with $cache continues after a cut as if it had ended there', async ({ architecture, window, rereads }) => {
  const { open, read, seen } = await setUp((file) => writeSplitModel(file, architecture), window);
  const [cut, fresh] = [open(), open()];
  const tokens = tokensOf(480);
  const batchesOfCuts: number[] = [];
  // The second cut returns to the checkpoint that the first one made.
  for (const length of [100, 120]) {
    // Rounding depends on the size of a batch, and can swap two nearly equal tokens. So a cache that is kept is read in the batches of `fresh`.
    if (rereads[0] === 0) await read(cut, tokens.slice(cut.length, length));
    await read(cut, tokens.slice(cut.length));
    const before = seen.batches;
    await cut.truncate(length);
    batchesOfCuts.push(seen.batches - before);
    expect(cut.tokens).toEqual(tokens.slice(0, length));
    await read(fresh, tokens.slice(fresh.length, length));
    const next = tokens.slice(length, length + 2);
    expect(await likeliestAfter(cut, next)).toEqual(await likeliestAfter(fresh, next));
  }
  expect(batchesOfCuts).toEqual(rereads);
});

const writeHybrid = (file: string): void => writeSplitModel(file, 'qwen35');

// A checkpoint of this model has 88 kB.
it.each([
  { limits: { count: 3, bytes: Infinity }, kept: [60, 42, 40] },
  { limits: { count: 4, bytes: 200_000 }, kept: [42, 40] },
  { limits: { count: 4, bytes: 1_000 }, kept: [] },
])('keeps the most useful checkpoints within $limits', async ({ limits, kept }) => {
  const sequence = (await setUp(writeHybrid, 0, limits)).open();
  for (const length of [40, 42, 50, 55, 60, 61]) {
    await sequence.append(tokensOf(length - sequence.length));
    if (length <= 60) await sequence.checkpoint(length === 42);
  }
  for (const length of [...kept, 0]) {
    await sequence.truncateTo(sequence.length - 1);
    expect(sequence.length).toBe(length);
  }
});

it('stops reading tokens again when it is cancelled', async () => {
  const { open, read, seen } = await setUp(writeHybrid);
  const sequence = open();
  await read(sequence, tokensOf(2 * SIZE));
  await expect(sequence.truncate(100, AbortSignal.abort(new Error('cancelled')))).rejects.toThrow('cancelled');
  expect(seen.batches).toBe(2);
});

it('a sequence whose batch failed is empty when it is opened again', async () => {
  const { open } = await setUp();
  const failing = open();
  const expected = await likeliestAfter(failing, PROMPT);
  await expect(failing.append([1_000_000 as Token])).rejects.toThrow('Eval has failed');
  await failing.dispose();
  expect(await likeliestAfter(open(), PROMPT)).toEqual(expected);
});

const copy = (target: Sequence, source: Sequence, prefix: readonly Token[]): Promise<number> | undefined =>
  source.copying && target.copying?.copyFrom(source.copying, prefix);

it('a copy is complete before either sequence returns to a checkpoint or is reused', async () => {
  const { open, read } = await setUp((file) => writeSplitModel(file, 'gemma3'), SLIDING_WINDOW);
  const [source, target, fresh] = [open(), open(), open()];
  const prefix = tokensOf(20);
  await read(source, prefix);
  await source.checkpoint(false);
  await read(source, tokensOf(400, 1));
  await Promise.all([copy(target, source, prefix), source.truncateTo(prefix.length)]);
  expect(target.tokens).toEqual(prefix);
  await read(fresh, prefix);
  const expected = await likeliestAfter(fresh, PROMPT);
  expect([await likeliestAfter(target, PROMPT), await likeliestAfter(source, PROMPT)]).toEqual([expected, expected]);
});

it('keeps its own tokens if the source has passed the prefix without a checkpoint', async () => {
  const { open, read } = await setUp(writeHybrid);
  const [source, target] = [open(), open()];
  await read(source, tokensOf(40));
  await read(target, tokensOf(10));
  await copy(target, source, tokensOf(30));
  expect(target.tokens).toEqual(tokensOf(10));
});

it('copies no sequence that fills its context, because the copy needs room for a token', async () => {
  const { open, read } = await setUp(writeTinyLlama, 0, { count: 0, bytes: 0 });
  const [source, early, late] = [open(), open(), open()];
  await read(source, tokensOf(511));
  await copy(early, source, tokensOf(30));
  await read(source, tokensOf(1));
  await copy(late, source, tokensOf(30));
  expect([early.length, late.length]).toEqual([30, 0]);
});
