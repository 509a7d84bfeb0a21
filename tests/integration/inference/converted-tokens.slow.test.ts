import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import * as fc from 'fast-check';
import { getLlama, type Llama, LlamaLogLevel, readGgufFileInfo } from 'node-llama-cpp';
import { afterAll, beforeAll, expect, it } from 'vitest';

import { convertKnownModel } from '#sdk/safetensors/convert.ts';
import { llamaCppModels } from '#tests/support/llama-source.ts';
import { writeModelFolder } from '#tests/support/safetensors/model-folder.ts';
import { type Pipeline, PIPELINES, tokenizerJson, type Tokens } from '#tests/support/safetensors/tokenizers.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Compares the engine with Hugging Face's tokenizers library, on the published vocabularies that llama.cpp's source includes. */

const PYTHON = process.env['CORPGRID_TOKENIZERS_PYTHON'] ?? 'python3';
const ENCODE = `
import json, sys
from tokenizers import Tokenizer
tokenizer = Tokenizer.from_file(sys.argv[1])
json.dump([tokenizer.encode(text).ids for text in json.load(sys.stdin.buffer)], sys.stdout)`;
const ADDED = ['<|im_start|>', '<|im_end|>', '<think>'];
const WORDS = "I'll DON'T camelCaseWord naïve Größe ÉCOLE привет Ελλάδα 日本語 한국어 مرحبا हिन्दी 🦙 👩‍💻 the Hello __proto__".split(' ');
const OTHERS = ['7', '1234567', '3.14', '...', '/', '{"a":', '=>', ' ', ' ', ' ', '   ', '\t', '\n', '\r\n', '\u00a0'];
const PIECES = [...WORDS, ...OTHERS, ...ADDED];

let llama: Llama;
let texts: string[] = [];

beforeAll(async () => {
  llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, progressLogs: false, logLevel: LlamaLogLevel.error });
  const read = (file: string): string => readFileSync(path.join(llamaCppModels(), file), 'utf8');
  const generated = await fc.sample(fc.array(fc.constantFrom(...PIECES), { minLength: 1, maxLength: 12 }), { seed: 1, numRuns: 1_000 });
  texts = [
    ...read('ggml-vocab-llama-spm.gguf.inp').split('\n__ggml_vocab_test__\n'),
    ...read('templates/Qwen-Qwen3-0.6B.jinja').split('\n'),
    ...generated.map((pieces) => pieces.join('')),
  ];
});
afterAll(() => llama.dispose());

async function publishedTokens(name: string, begin?: string): Promise<Tokens> {
  const { metadata } = await readGgufFileInfo(path.join(llamaCppModels(), `ggml-vocab-${name}.gguf`), { logWarnings: false });
  const { tokens: all, token_type: types, scores, merges } = metadata.tokenizer.ggml;
  const isPiece = (id: number): boolean => Number(types[id]) === 1;
  if (merges !== undefined)
    return { tokens: all.filter((_, id) => isPiece(id)), merges, added: [...ADDED, ...(begin ? [begin] : [])], ...(begin && { begin }) };
  // Transformers derives the merges of a SentencePiece model: every split of a token into two tokens, by descending score.
  const known = new Set(all);
  const byScore = all.map((token, id) => ({ token, id, score: scores?.[id] ?? 0 })).sort((a, b) => b.score - a.score);
  const derived = byScore
    .filter(({ id }) => isPiece(id))
    .flatMap(({ token }) => Array.from({ length: token.length - 1 }, (_, i) => [token.slice(0, i + 1), token.slice(i + 1)]))
    .filter((pair) => pair.every((part) => known.has(part)));
  return { tokens: all, merges: derived, added: ['<unk>', '<s>', '</s>', ...ADDED], begin: '<s>' };
}

/** The texts for which the engine and the library give different tokens. */
async function differences(pipeline: Pipeline, tokens: Tokens, inputs: readonly string[]): Promise<string[]> {
  const folder = await temporaryFolder('tokens');
  const shape = { vocab_size: tokens.tokens.length + 16, hidden_size: 8, num_attention_heads: 2, tie_word_embeddings: true };
  writeModelFolder(folder, { config: shape, tokenizer: tokenizerJson(pipeline, tokens) });
  const converted = await convertKnownModel(folder);
  const modelPath = path.join(folder, 'converted.gguf');
  await writeFile(modelPath, converted.read(0, converted.size));
  const output = execFileSync(PYTHON, ['-c', ENCODE, path.join(folder, 'tokenizer.json')], { input: JSON.stringify(inputs) });
  const expected = JSON.parse(output.toString()) as number[][];
  await using model = await llama.loadModel({ modelPath });
  const begin = model.tokens.shouldPrependBosToken ? [model.tokens.bos] : [];
  return inputs.filter((text, i) => [...begin, ...model.tokenize(text, true)].join() !== expected[i]?.join());
}

it.each([
  ['Llama 3', PIPELINES.llama3, 'llama-bpe', '<|begin_of_text|>'],
  ['Llama 3 without ignore_merges', { ...PIPELINES.llama3, model: {} }, 'llama-bpe', '<|begin_of_text|>'],
  ['Llama 2', PIPELINES.llama2, 'llama-spm', undefined],
  ['GPT-2', PIPELINES.gpt2, 'gpt-2', undefined],
  ['Mistral (Tekken)', PIPELINES.tekken, 'llama-bpe', '<s>'],
  ['SmolLM', PIPELINES.smollm, 'gpt-2', undefined],
])('the pipeline of %s gives the same tokens in the engine', async (_, pipeline, vocabulary, begin) => {
  expect(await differences(pipeline, await publishedTokens(vocabulary, begin), texts)).toEqual([]);
});

it('the pipeline of Qwen gives the same tokens, except for text that is not in NFC', async () => {
  const decomposed = 'école'.normalize('NFD');
  const inputs = [...texts.map((text) => text.normalize('NFC')), decomposed];
  expect(await differences(PIPELINES.qwen2, await publishedTokens('qwen2'), inputs)).toEqual([decomposed]);
});

it('a Metaspace pipeline gives the same tokens, except for a leading space and after added tokens', async () => {
  const exceptions = [' Hello', '<s>Hello'];
  const plain = texts.filter((text) => !text.startsWith(' ') && ![...ADDED, '<s>'].some((token) => text.includes(token)));
  expect(plain.length).toBeGreaterThan(500);
  expect(await differences(PIPELINES.metaspace, await publishedTokens('llama-spm'), [...plain, ...exceptions])).toEqual(exceptions);
});
