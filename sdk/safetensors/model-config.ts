import { z } from 'zod';

import type { MetadataValue } from '#contract/gguf/gguf-writer.ts';

import { checked, damaged, readJson, readText, sizeOf, UnknownKind, unsupported } from './model-folder.ts';
import { RopeSettings, translateRope } from './rope.ts';

/** What distinguishes the supported architectures. */
interface Family {
  readonly modelType: string;
  /** The architecture's name in GGUF. */
  readonly architecture: 'llama' | 'qwen2' | 'qwen3';
  /** Transformers' value where config.json has no `head_dim`. Default: the width divided by the heads. */
  readonly headSize?: number;
  /** Transformers' value where config.json has no `sliding_window`. */
  readonly slidingWindow?: number;
}

const FAMILIES: Readonly<Record<string, Family>> = {
  LlamaForCausalLM: { modelType: 'llama', architecture: 'llama' },
  MistralForCausalLM: { modelType: 'mistral', architecture: 'llama', slidingWindow: 4_096 },
  Qwen2ForCausalLM: { modelType: 'qwen2', architecture: 'qwen2' },
  Qwen3ForCausalLM: { modelType: 'qwen3', architecture: 'qwen3', headSize: 128 },
};

/** A decoder's dimensions and options, from config.json. */
export interface ModelConfig {
  readonly architecture: Family['architecture'];
  readonly layers: number;
  readonly width: number;
  readonly feedForward: number;
  readonly heads: number;
  readonly keyValueHeads: number;
  readonly headSize: number;
  readonly vocabularySize: number;
  readonly isTied: boolean;
  readonly hasAttentionBias: boolean;
  readonly hasFeedForwardBias: boolean;
  /** Llama 3's scaling: the divisor of each rotary frequency. */
  readonly ropeFactors: Float32Array | null;
  readonly beginToken: number | null;
  readonly endTokens: readonly number[];
  /** The GGUF entries of this architecture. */
  readonly metadata: Readonly<Record<string, MetadataValue>>;
}

const FILE = 'config.json';
const size = (max: number): z.ZodNumber => z.number().int().positive().max(max);
export const TokenIds = z.union([z.number().int(), z.array(z.number().int())]).nullish();

const Kind = z.looseObject({
  architectures: z.array(z.string()).nullish(),
  model_type: z.string().nullish(),
  is_encoder_decoder: z.boolean().nullish(),
  quantization_config: z.unknown().optional(),
  // MLX marks quantized weights with this field.
  quantization: z.unknown().optional(),
});

/** The limits keep one attention head, which is reordered in memory, below 64 MiB. */
const Config = z.object({
  num_hidden_layers: size(512),
  hidden_size: size(32_768),
  intermediate_size: size(1_048_576),
  num_attention_heads: size(1_024),
  num_key_value_heads: size(1_024).nullish(),
  head_dim: size(512).nullish(),
  vocab_size: size(1_000_000),
  max_position_embeddings: size(2 ** 31),
  rms_norm_eps: z.number().positive().default(1e-6),
  hidden_act: z.string().default('silu'),
  tie_word_embeddings: z.boolean().default(false),
  attention_bias: z.boolean().default(false),
  mlp_bias: z.boolean().default(false),
  sliding_window: z.number().int().positive().nullish(),
  use_sliding_window: z.boolean().default(false),
  bos_token_id: z.number().int().nullish(),
  eos_token_id: TokenIds,
  ...RopeSettings.shape,
});
type Config = z.infer<typeof Config>;

/** @throws GridError BAD_MODEL for a damaged file, or what the engine lacks; UnknownKind for another architecture or quantized weights */
export async function readModelConfig(folder: string): Promise<ModelConfig> {
  const given = await readJson(folder, FILE, Kind);
  if (given === null) {
    if ((await sizeOf(folder, 'adapter_config.json')) === null) throw damaged(FILE, 'the file is missing');
    throw unsupported('adapter_config.json', 'the folder holds a PEFT adapter; llama.cpp’s convert_lora_to_gguf.py converts it for --base');
  }
  const name = given.architectures?.[0] ?? given.model_type;
  if (name === null || name === undefined) throw damaged(FILE, 'architectures: is missing');
  if (given.is_encoder_decoder === true)
    throw unsupported(FILE, `${name} has an encoder and a decoder, and the grid cannot serve such models`, 'choose another model');
  if ((given.quantization ?? null) !== null) throw unsupported(FILE, 'the weights are quantized with MLX', 'pull the original model');
  const family = Object.entries(FAMILIES).find(
    ([known, { modelType }]) => known.toLowerCase() === name.toLowerCase() || modelType === name,
  );
  if (family === undefined) throw new UnknownKind();
  // llama.cpp's converter ignores the options that the engine lacks, so they are refused for the models that it gets, too.
  const config = checked(FILE, Config, given);
  const translated = translate(family[1], config);
  const isQuantized = (given.quantization_config ?? null) !== null;
  if (isQuantized && windowOf(family[1], config) < config.max_position_embeddings)
    throw unsupported(FILE, 'the engine does not apply the sliding window of this quantized model', 'pull the original model');
  if (isQuantized || (await sizeOf(folder, 'modules.json')) !== null || (await isQwenReranker(folder))) throw new UnknownKind();
  return translated;
}

/** This reranker's configuration is that of a chat model. llama.cpp's converter recognises it by the same title. */
async function isQwenReranker(folder: string): Promise<boolean> {
  return /# qwen3-reranker/i.test((await readText(folder, 'README.md').catch(() => null)) ?? '');
}

function translate(family: Family, config: Config): ModelConfig {
  const { architecture } = family;
  const { hidden_size: width, num_attention_heads: heads } = config;
  const keyValueHeads = config.num_key_value_heads ?? heads;
  const headSize = config.head_dim ?? family.headSize ?? width / heads;
  if (headSize % 2 !== 0 || headSize > 512) throw damaged(FILE, `a head has ${headSize} dimensions; that must be even and at most 512`);
  if (heads % keyValueHeads !== 0) throw damaged(FILE, 'num_attention_heads is not a multiple of num_key_value_heads');
  if (!['silu', 'swish'].includes(config.hidden_act))
    throw unsupported(FILE, `hidden_act: ${JSON.stringify(config.hidden_act)} is not supported, silu is`);
  if (architecture === 'qwen2' && headSize * heads !== width)
    throw unsupported(FILE, 'the engine does not support this head_dim for Qwen2');
  if (architecture === 'qwen3' && config.attention_bias) throw unsupported(FILE, 'the engine does not support attention_bias for Qwen3');
  const rope = translateRope(config, headSize, architecture === 'llama');
  const entries: Record<string, MetadataValue> = {
    block_count: { u32: config.num_hidden_layers },
    // The engine has no sliding window for these architectures. Within the window, full attention gives the same results.
    context_length: { u32: Math.min(Math.max(config.max_position_embeddings, rope.contextLength ?? 0), windowOf(family, config)) },
    embedding_length: { u32: width },
    feed_forward_length: { u32: config.intermediate_size },
    vocab_size: { u32: config.vocab_size },
    'attention.head_count': { u32: heads },
    'attention.head_count_kv': { u32: keyValueHeads },
    'attention.key_length': { u32: headSize },
    'attention.value_length': { u32: headSize },
    'attention.layer_norm_rms_epsilon': { f32: config.rms_norm_eps },
    ...rope.metadata,
  };
  return {
    architecture,
    layers: config.num_hidden_layers,
    width,
    feedForward: config.intermediate_size,
    heads,
    keyValueHeads,
    headSize,
    vocabularySize: config.vocab_size,
    isTied: config.tie_word_embeddings,
    hasAttentionBias: family.modelType === 'llama' && config.attention_bias,
    hasFeedForwardBias: family.modelType === 'llama' && config.mlp_bias,
    ropeFactors: rope.factors ?? null,
    beginToken: config.bos_token_id ?? null,
    endTokens: [config.eos_token_id ?? []].flat(),
    metadata: Object.fromEntries(Object.entries(entries).map(([key, value]) => [`${architecture}.${key}`, value])),
  };
}

function windowOf({ slidingWindow: usual, architecture }: Family, config: Config): number {
  const isUsed = usual !== undefined || (architecture !== 'llama' && config.use_sliding_window);
  const window = config.sliding_window === undefined ? usual : config.sliding_window;
  return (isUsed ? window : null) ?? 2 ** 31;
}
