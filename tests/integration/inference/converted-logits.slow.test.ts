import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { getLlama, type Llama, LlamaLogLevel, type Token } from 'node-llama-cpp';
import { afterAll, beforeAll, expect, it } from 'vitest';

import { convertKnownModel } from '#sdk/safetensors/convert.ts';
import { type FloatType, type FolderOptions, writeModelFolder } from '#tests/support/safetensors/model-folder.ts';
import { logSoftmax, referenceLogits } from '#tests/support/safetensors/reference-forward.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const TOKENS = Array.from({ length: 48 }, (_, i) => (i * 37 + 11) % 263);
/** For 16-bit matrices the engine rounds the activations to the same type, which has 11 or 8 significant bits. */
const TOLERANCE: Record<FloatType, number> = { F32: 1e-4, F16: 0.03, BF16: 0.15 };

const MISTRAL = { architectures: ['MistralForCausalLM'], model_type: 'mistral', sliding_window: null };
const QWEN2 = { architectures: ['Qwen2ForCausalLM'], model_type: 'qwen2', rope_theta: 1e6 };
const QWEN3 = { architectures: ['Qwen3ForCausalLM'], model_type: 'qwen3', head_dim: 32, rope_theta: 1e6 };
const LLAMA3 = { rope_type: 'llama3', factor: 8, low_freq_factor: 1, high_freq_factor: 4, original_max_position_embeddings: 64 };
const YARN = { type: 'yarn', factor: 4, original_max_position_embeddings: 128 };

const MODELS: Record<string, FolderOptions> = {
  'Llama 2': { config: { num_key_value_heads: 4 } },
  'Llama with linear scaling and biases': { config: { rope_scaling: { type: 'linear', factor: 4 }, attention_bias: true, mlp_bias: true } },
  'Llama 3.1, sharded': { config: { rope_theta: 5e5, rope_scaling: LLAMA3 }, shards: 3 },
  'Llama 3.2, tied, as Transformers 5 saves it': { config: { rope_parameters: { ...LLAMA3, rope_theta: 5e5 }, tie_word_embeddings: true } },
  'Mistral with its own head size': { config: { ...MISTRAL, head_dim: 32, rope_theta: 1e6 } },
  'Qwen 2, tied': { config: { ...QWEN2, tie_word_embeddings: true } },
  'Qwen 2.5 with YaRN': { config: { ...QWEN2, rope_scaling: YARN }, shards: 2 },
  'Qwen 3': { config: QWEN3 },
  'Qwen 3 with YaRN and an attention factor': { config: { ...QWEN3, rope_scaling: { ...YARN, attention_factor: 0.9 } } },
  'Llama 3.1 in F16': { config: { rope_scaling: LLAMA3, attention_bias: true }, type: 'F16' },
  'Llama 3.1 in BF16': { config: { rope_scaling: LLAMA3, attention_bias: true }, type: 'BF16' },
  'Qwen 2 in F16': { config: QWEN2, type: 'F16' },
  'Qwen 3 in BF16': { config: QWEN3, type: 'BF16', shards: 2 },
};

let llama: Llama;
beforeAll(async () => {
  llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, progressLogs: false, logLevel: LlamaLogLevel.error });
});
afterAll(() => llama.dispose());

/** The engine reports probabilities, so the logits are compared after subtracting their log-sum-exp. */
async function engineLogProbabilities(modelPath: string): Promise<Map<Token, number>[]> {
  await using model = await llama.loadModel({ modelPath, checkTensors: true });
  const exactCache = { flashAttention: false, experimentalKvCacheKeyType: 'F32', experimentalKvCacheValueType: 'F32' } as const;
  const context = await model.createContext({ contextSize: 64, threads: 1, ...exactCache });
  const generateNext = { probabilities: true, options: { temperature: 1, topK: 0, topP: 1, minP: 0 } };
  const results = await context.getSequence().controlledEvaluate(TOKENS.map((token) => [token as Token, { generateNext }]));
  return results.map((result) => new Map([...(result?.next.probabilities ?? [])].map(([token, p]) => [token, Math.log(p)])));
}

it.each(Object.entries(MODELS))('a converted %s gives the logits of the original weights', async (_, options) => {
  const folder = await temporaryFolder('converted');
  writeModelFolder(folder, options);
  const converted = await convertKnownModel(folder);
  const file = path.join(folder, 'converted.gguf');
  await writeFile(file, converted.read(0, converted.size));
  const actual = await engineLogProbabilities(file);
  const errors = referenceLogits(folder, TOKENS).flatMap((logits, position) =>
    logSoftmax(logits).map((expected, token) => Math.abs(expected - (actual[position]?.get(token as Token) ?? Number.NaN))),
  );
  expect(errors).toHaveLength(TOKENS.length * 288);
  expect(Math.max(...errors)).toBeLessThan(TOLERANCE[options.type ?? 'F32']);
});
