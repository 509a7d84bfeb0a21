import { writeFileSync } from 'node:fs';

import type { SplitArchitecture } from '#contract/gguf/split-architectures.ts';

import { encodeGguf, type GgufContent, type GgufTensor, type GgufValue } from './gguf-writer.ts';
import { randomFrom, randomWeights } from './random-weights.ts';
import { tinyLlama } from './tiny-llama.ts';
import { tinyVocabulary } from './tiny-vocabulary.ts';

/**
 * A model of a few megabytes with random weights for each architecture that may be split. Each has the keys and tensors of its published
 * models that could make a cut go wrong, and the vocabulary and chat template of the tiny Llama.
 */

export const WIDTH = 64;
export const HEAD = 32;
export const HEADS = 2;
const HIDDEN = 96;
export const EXPERTS = 4;
const EXPERT_HIDDEN = 32;
export const SLIDING_WINDOW = 48;

type Tensors = Record<string, readonly number[]>;
type Key = number | { readonly f32: number } | readonly number[] | readonly boolean[];

export interface SplitModel {
  /** Default 12, with any prediction layers. */
  readonly layers?: number;
  /** Keys below the architecture's name. */
  readonly keys?: Readonly<Record<string, Key>>;
  readonly layer: (index: number) => Tensors;
  /** Tensors outside the layers, besides embeddings and output. */
  readonly shared?: Tensors;
  /** The token embeddings are also the output layer. */
  readonly isTied?: true;
}

export const norms = (...names: string[]): Tensors => Object.fromEntries(names.map((name) => [name, [WIDTH]]));
const headNorms = (length = HEAD): Tensors => ({ attn_q_norm: [length], attn_k_norm: [length] });
export const attention = (queries = 1, length = HEAD, keyValueHeads = 1): Tensors => ({
  attn_q: [WIDTH, queries * HEADS * length],
  attn_k: [WIDTH, keyValueHeads * length],
  attn_v: [WIDTH, keyValueHeads * length],
  attn_output: [HEADS * length, WIDTH],
});
const BIASES: Tensors = { 'attn_q.bias': [WIDTH], 'attn_k.bias': [HEAD], 'attn_v.bias': [HEAD] };

function feedForward(hidden = HIDDEN, suffix = '', experts: number[] = []): Tensors {
  const up = [WIDTH, hidden, ...experts];
  return { [`ffn_gate${suffix}`]: up, [`ffn_up${suffix}`]: up, [`ffn_down${suffix}`]: [hidden, WIDTH, ...experts] };
}

export const experts = (hidden = EXPERT_HIDDEN): Tensors => ({
  ffn_gate_inp: [WIDTH, EXPERTS],
  ...feedForward(hidden, '_exps', [EXPERTS]),
});
const SHARED_EXPERT = feedForward(EXPERT_HIDDEN, '_shexp');
const GATED_EXPERTS: Tensors = { ...experts(), ...SHARED_EXPERT, ffn_gate_inp_shexp: [WIDTH] };
const FUSED_FEED_FORWARD: Tensors = { ffn_up: [WIDTH, 2 * HIDDEN], ffn_down: [HIDDEN, WIDTH] };
export const MOE = {
  expert_count: EXPERTS,
  expert_used_count: 2,
  expert_feed_forward_length: EXPERT_HIDDEN,
  expert_shared_feed_forward_length: EXPERT_HIDDEN,
};
const SECTIONS = { 'rope.dimension_sections': [6, 5, 5, 0] };
const LLAMA: Tensors = { ...attention(), ...norms('ffn_norm'), ...feedForward() };
const QWEN3: Tensors = { ...attention(), ...headNorms(), ...norms('ffn_norm') };
const GEMMA: Tensors = { ...norms('post_attention_norm', 'ffn_norm', 'post_ffw_norm'), ...feedForward() };

/** Three recurrent layers, and then one with attention. */
function hybrid(keys: SplitModel['keys'], gates: Tensors, rest: Tensors): SplitModel {
  const recurrent: Tensors = {
    attn_qkv: [WIDTH, 2 * WIDTH], attn_gate: [WIDTH, WIDTH], ssm_conv1d: [4, 2 * WIDTH], 'ssm_dt.bias': [HEADS], ssm_a: [HEADS],
    ssm_norm: [HEAD], ssm_out: [WIDTH, WIDTH], ...gates,
  }; // prettier-ignore
  return {
    keys: {
      'ssm.conv_kernel': 4, 'ssm.inner_size': WIDTH, 'ssm.state_size': HEAD, 'ssm.time_step_rank': HEADS, 'ssm.group_count': 1,
      full_attention_interval: 4, ...keys,
    }, // prettier-ignore
    layer: (index) => ({
      ...(index % 4 === 3 ? { ...attention(2), ...headNorms() } : recurrent),
      ...norms('post_attention_norm'),
      ...rest,
    }),
  };
}

/** Multi-head latent attention. The engine takes a model of 27 layers for DeepSeek V2 Lite, whose queries are not compressed. */
export function deepSeek(layers: number, denseLayers: number): SplitModel {
  const [rank, rope, isLite] = [64, 32, layers === 27];
  const queries: Tensors = isLite
    ? { attn_q: [WIDTH, HEADS * (HEAD + rope)] }
    : { attn_q_a_norm: [32], attn_q_a: [WIDTH, 32], attn_q_b: [32, HEADS * (HEAD + rope)] };
  return {
    layers,
    keys: {
      ...MOE, expert_shared_count: 1, leading_dense_block_count: denseLayers, 'rope.dimension_count': rope,
      ...(!isLite && { 'attention.q_lora_rank': 32 }), 'attention.kv_lora_rank': rank,
      'attention.key_length': rank + rope, 'attention.value_length': rank,
      'attention.key_length_mla': HEAD + rope, 'attention.value_length_mla': HEAD,
    }, // prettier-ignore
    layer: (index) => ({
      ...queries, attn_kv_a_norm: [rank], attn_kv_a_mqa: [WIDTH, rank + rope], attn_k_b: [HEAD, rank, HEADS], attn_v_b: [rank, HEAD, HEADS],
      attn_output: [HEADS * HEAD, WIDTH], ...norms('ffn_norm'), ...(index < denseLayers ? feedForward() : { ...experts(), ...SHARED_EXPERT }),
    }), // prettier-ignore
  };
}

const isGemmaWindow = (index: number): boolean => index % 6 !== 5;
const perLayer = <T>(layers: number, at: (index: number) => T): T[] => Array.from({ length: layers }, (_, index) => at(index));

export const SPLIT_MODELS: Readonly<Record<SplitArchitecture, SplitModel>> = {
  llama: { layer: () => LLAMA, shared: { rope_freqs: [HEAD / 2] } },
  // Its window of 8,192 tokens is fixed in the engine.
  llama4: {
    layers: 8,
    keys: { ...MOE, expert_used_count: 1, interleave_moe_layer_step: 2 },
    layer: (index) => (index % 2 === 1 ? { ...attention(), ...norms('ffn_norm'), ...experts(), ...SHARED_EXPERT } : LLAMA),
  },
  qwen2: { layer: () => ({ ...LLAMA, ...BIASES }), isTied: true },
  qwen2moe: { keys: MOE, layer: () => ({ ...attention(), ...BIASES, ...norms('ffn_norm'), ...GATED_EXPERTS }) },
  qwen2vl: { keys: SECTIONS, layer: () => ({ ...LLAMA, ...BIASES }) },
  qwen3: { layer: () => ({ ...QWEN3, ...feedForward() }), isTied: true },
  qwen3moe: { keys: MOE, layer: () => ({ ...QWEN3, ...experts() }) },
  qwen3vl: { keys: { ...SECTIONS, n_deepstack_layers: 3 }, layer: () => ({ ...QWEN3, ...feedForward() }) },
  qwen3vlmoe: { keys: { ...MOE, ...SECTIONS, n_deepstack_layers: 3 }, layer: () => ({ ...QWEN3, ...experts() }) },
  qwen3next: hybrid(MOE, { ssm_ba: [WIDTH, 2 * HEADS] }, GATED_EXPERTS),
  qwen35: hybrid(SECTIONS, { ssm_beta: [WIDTH, HEADS], ssm_alpha: [WIDTH, HEADS] }, feedForward()),
  qwen35moe: hybrid({ ...MOE, ...SECTIONS }, { ssm_beta: [WIDTH, HEADS], ssm_alpha: [WIDTH, HEADS] }, GATED_EXPERTS),
  mistral3: {
    keys: { 'attention.temperature_scale': { f32: 0.1 }, 'rope.scaling.original_context_length': 64 },
    layer: () => LLAMA,
  },
  mistral4: deepSeek(12, 0),
  deepseek2: deepSeek(12, 3),
  glm4: { layer: () => ({ ...attention(), ...norms('post_attention_norm', 'ffn_norm', 'post_ffw_norm'), ...FUSED_FEED_FORWARD }) },
  glm4moe: {
    layers: 13,
    keys: { ...MOE, expert_shared_count: 1, leading_dense_block_count: 3, nextn_predict_layers: 1 },
    layer: (index) => ({
      ...attention(), ...BIASES, ...norms('post_attention_norm'),
      ...(index < 3 ? feedForward() : { ...experts(), ...SHARED_EXPERT, 'exp_probs_b.bias': [EXPERTS] }),
      ...(index === 12 && { 'nextn.eh_proj': [2 * WIDTH, WIDTH], ...norms('nextn.enorm', 'nextn.hnorm') }),
    }), // prettier-ignore
  },
  'gpt-oss': {
    keys: { ...MOE, 'attention.sliding_window': SLIDING_WINDOW },
    layer: () => ({
      ...attention(), ...BIASES, ...norms('post_attention_norm', 'attn_output.bias'), attn_sinks: [HEADS], ...experts(), 'ffn_gate_inp.bias': [EXPERTS],
      'ffn_gate_exps.bias': [EXPERT_HIDDEN, EXPERTS], 'ffn_up_exps.bias': [EXPERT_HIDDEN, EXPERTS], 'ffn_down_exps.bias': [WIDTH, EXPERTS],
    }), // prettier-ignore
  },
  gemma3: {
    layers: 20,
    keys: { 'attention.sliding_window': SLIDING_WINDOW },
    layer: () => ({ ...attention(), ...headNorms(), ...GEMMA }),
    isTied: true,
  },
  // Its layers with full attention have longer and fewer heads, whose values are their keys.
  gemma4: {
    layers: 18,
    keys: {
      'attention.sliding_window': SLIDING_WINDOW, 'attention.sliding_window_pattern': perLayer(18, isGemmaWindow),
      'attention.head_count_kv': perLayer(18, (index) => (isGemmaWindow(index) ? 2 : 1)), 'attention.shared_kv_layers': 0,
      'attention.key_length': 2 * HEAD, 'attention.value_length': 2 * HEAD, 'attention.key_length_swa': HEAD, 'attention.value_length_swa': HEAD,
      'rope.dimension_count': 2 * HEAD, 'rope.dimension_count_swa': HEAD, embedding_length_per_layer_input: 0, final_logit_softcapping: { f32: 30 },
    }, // prettier-ignore
    layer(index) {
      const { attn_v: _values, ...full } = attention(1, 2 * HEAD);
      const own = isGemmaWindow(index) ? { ...attention(1, HEAD, 2), ...headNorms() } : { ...full, ...headNorms(2 * HEAD) };
      return { ...own, ...GEMMA, layer_output_scale: [1] };
    },
    shared: { rope_freqs: [HEAD] },
    isTied: true,
  },
  phi3: {
    keys: { 'rope.scaling.original_context_length': 64 },
    layer: () => ({ attn_qkv: [WIDTH, WIDTH + 2 * HEAD], attn_output: [WIDTH, WIDTH], ...norms('ffn_norm'), ...FUSED_FEED_FORWARD }),
    shared: { rope_factors_long: [HEAD / 2], rope_factors_short: [HEAD / 2] },
  },
  'minimax-m2': {
    keys: { ...MOE, feed_forward_length: EXPERT_HIDDEN, expert_gating_func: 2 },
    layer: () => ({
      ...attention(),
      ...norms('attn_q_norm', 'ffn_norm'),
      attn_k_norm: [HEAD],
      ...experts(),
      'exp_probs_b.bias': [EXPERTS],
    }),
  },
  seed_oss: { layer: () => ({ ...attention(), ...BIASES, ...norms('post_attention_norm'), ...feedForward() }) },
};

function valueOf(key: Key): GgufValue {
  if (typeof key === 'number') return { type: 'u32', value: key };
  if ('f32' in key) return { type: 'f32', value: key.f32 };
  return { type: 'array', of: typeof key[0] === 'boolean' ? 'bool' : 'i32', values: key };
}

function tensorOf(name: string, dimensions: readonly number[], random: () => number): GgufTensor {
  const count = dimensions.reduce((product, length) => product * length, 1);
  const isFactor = /norm(?:_\d)?$|^rope_|_scale$/.test(name);
  const values = randomWeights(count, random, dimensions.length === 1 ? 0.1 : 1 / Math.sqrt(dimensions[0] ?? 1));
  const offset = isFactor ? 1 : name.endsWith('ssm_a') ? -1 : 0;
  return {
    name: /\.(?:bias|scale|ssm_a)$/.test(name) ? name : `${name}.weight`,
    dimensions,
    values: values.map((value) => value + offset),
  };
}

/** In Q8_0, so that the head has to dequantize them. */
function embeddingsOf(tokens: number, random: () => number): GgufTensor {
  const BLOCK_BYTES = 34;
  const q8 = Buffer.from(Uint8Array.from({ length: ((tokens * WIDTH) / 32) * BLOCK_BYTES }, () => random() * 256));
  // The 16-bit float 0.003.
  for (let at = 0; at < q8.length; at += BLOCK_BYTES) q8.writeUInt16LE(0x1a25, at);
  return { name: 'token_embd.weight', dimensions: [WIDTH, tokens], values: { q8 } };
}

export function splitModel(architecture: SplitArchitecture, model: SplitModel = SPLIT_MODELS[architecture]): GgufContent {
  return randomModel(architecture, model);
}

export function randomModel(architecture: string, model: SplitModel): GgufContent {
  const { layers = 12, keys, layer, shared, isTied } = model;
  const random = randomFrom(layers);
  const tokens = tinyVocabulary().tokens.length;
  const all: Record<string, Key> = {
    context_length: 16_384, block_count: layers, embedding_length: WIDTH, feed_forward_length: HIDDEN, 'attention.head_count': HEADS,
    'attention.head_count_kv': 1, 'attention.key_length': HEAD, 'attention.value_length': HEAD,
    'attention.layer_norm_rms_epsilon': { f32: 1e-5 }, ...keys,
  }; // prettier-ignore
  const tensors = [
    ...Object.entries({ output_norm: [WIDTH], ...(isTied !== true && { output: [WIDTH, tokens] }), ...shared }),
    ...perLayer(layers, (index) =>
      Object.entries({ attn_norm: [WIDTH], ...layer(index) }).map(([name, dimensions]) => [`blk.${index}.${name}`, dimensions] as const),
    ).flat(),
  ];
  return {
    metadata: [
      ['general.architecture', { type: 'string', value: architecture }],
      ...Object.entries(all).map(([key, value]) => [`${architecture}.${key}`, valueOf(value)] as const),
      ...tinyLlama({ layers: 0 }).metadata.filter(([key]) => key.startsWith('tokenizer.')),
    ],
    tensors: [embeddingsOf(tokens, random), ...tensors.map(([name, dimensions]) => tensorOf(name, dimensions, random))],
  };
}

/** The same arguments always give the same bytes. */
export function writeSplitModel(path: string, architecture: SplitArchitecture, model?: SplitModel): void {
  writeFileSync(path, encodeGguf(splitModel(architecture, model)));
}
