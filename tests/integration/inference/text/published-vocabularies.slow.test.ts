import * as fc from 'fast-check';
import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import { realHost } from '#runtime/host.ts';
import { publishedVocabulary } from '#tests/support/gguf/vocabularies.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';

import { modelOnTrial } from '../model-on-trial.ts';
import { compute } from '../stage-ring.ts';
import { streamedText, texts, vocabularyOpener } from './round-trip.ts';

const open = vocabularyOpener();
const COMPARED = ['llama-spm', 'llama-bpe', 'gemma-4', 'qwen35', 'falcon', 'starcoder'];
const OTHERS = [
  'aquila',
  'baichuan',
  'command-r',
  'deepseek-coder',
  'deepseek-llm',
  'gpt-2',
  'gpt-neox',
  'mpt',
  'phi-3',
  'qwen2',
  'refact',
];
const TOKENS_AT_ONCE = 2_000;

it.each([...COMPARED, ...OTHERS])('the vocabulary %s returns every text, whole and streamed', async (name) => {
  const loaded = await open(await publishedVocabulary(name));
  await fc.assert(
    fc.property(texts, (text) => {
      const tokens = loaded.model.tokenize(text);
      expect(loaded.exactText.textOf(tokens)).toBe(text);
      expect(streamedText(loaded, tokens)).toBe(text);
    }),
  );
});

it.skipIf(LLAMA_SERVER === undefined).each(COMPARED)('every token of %s has the text that llama-server gives it', async (name) => {
  const loaded = await open(await publishedVocabulary(name));
  const file = await inspectModelFile(loaded.modelPath);
  const engine = llamaServer({ host: realHost(), program: LLAMA_SERVER ?? '', file, isDedicated: true });
  const { model: server } = await modelOnTrial(loaded.modelPath, { engine });
  await server.load();
  const all = [...loaded.model.iterateAllTokens()];
  const lists = (await fc.sample(texts, { seed: 1, numRuns: 50 })).map((text) => loaded.model.tokenize(text));
  for (let from = 0; from < all.length; from += TOKENS_AT_ONCE) lists.push(all.slice(from, from + TOKENS_AT_ONCE));
  const isText = (token: Token): boolean => {
    const { control, unknown } = loaded.model.getTokenAttributes(token);
    return !control && !unknown;
  };
  for (const tokens of lists.map((list) => list.filter(isText))) {
    const { values } = await compute(server, { kind: 'detokenize', tokens });
    expect(loaded.exactText.textOf(tokens)).toBe(values[0]?.text);
    expect(streamedText(loaded, tokens)).toBe(values[0]?.text);
  }
});
