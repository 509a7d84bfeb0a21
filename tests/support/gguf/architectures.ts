import { truncateSync, writeFileSync } from 'node:fs';

import { encodeGgufHeader, type GgufValue, type TensorInfo } from './gguf-writer.ts';
import { BEGIN_TOKEN, END_TOKEN, tinyVocabulary } from './tiny-vocabulary.ts';

/** Models of five kinds that the engine loads, in any size. All weights are 0 and the files are sparse, so they need next to no disk. */

export interface Dimensions {
  readonly layers: number;
  readonly width: number;
  readonly hidden: number;
  readonly heads: number;
  readonly keyValueHeads: number;
  readonly headLength: number;
  readonly vocabulary: number;
}

export const SMALL: Dimensions = { layers: 12, width: 512, hidden: 1_536, heads: 8, keyValueHeads: 2, headLength: 64, vocabulary: 8_000 };

type Tensors = Record<string, readonly number[]>;

interface Architecture {
  readonly name: string;
  /** Keys below the architecture's name. */
  readonly keys: Record<string, number | readonly number[]>;
  readonly layer: (index: number) => Tensors;
}

function attention({ width, heads, keyValueHeads, headLength }: Dimensions, queries = 1): Tensors {
  const cached = [width, keyValueHeads * headLength];
  return { attn_q: [width, queries * heads * headLength], attn_k: cached, attn_v: cached, attn_output: [heads * headLength, width] };
}

function feedForward(width: number, hidden: number, suffix = '', experts: number[] = []): Tensors {
  const up = [width, hidden, ...experts];
  return { [`ffn_gate${suffix}`]: up, [`ffn_up${suffix}`]: up, [`ffn_down${suffix}`]: [hidden, width, ...experts] };
}

const headNorms = ({ headLength }: Dimensions): Tensors => ({ attn_q_norm: [headLength], attn_k_norm: [headLength] });
const expertKeys = ({ width }: Dimensions): Architecture['keys'] => ({
  expert_count: 16,
  expert_used_count: 4,
  expert_feed_forward_length: width / 4,
});
const experts = ({ width }: Dimensions): Tensors => ({ ffn_gate_inp: [width, 16], ...feedForward(width, width / 4, '_exps', [16]) });

export const ARCHITECTURES = {
  dense: (d) => ({ name: 'llama', keys: {}, layer: () => ({ ...attention(d), ffn_norm: [d.width], ...feedForward(d.width, d.hidden) }) }),
  'sliding-window': (d) => ({
    name: 'gemma3',
    keys: { 'attention.sliding_window': 1_024 },
    layer: () => ({
      ...attention(d), ...headNorms(d), ...feedForward(d.width, d.hidden),
      post_attention_norm: [d.width], ffn_norm: [d.width], post_ffw_norm: [d.width],
    }), // prettier-ignore
  }),
  MoE: (d) => ({
    name: 'qwen3moe',
    keys: expertKeys(d),
    layer: () => ({ ...attention(d), ...headNorms(d), ffn_norm: [d.width], ...experts(d) }),
  }),
  MLA(d) {
    const { width, heads, headLength } = d;
    const [rank, rope, queryRank] = [4 * headLength, headLength / 2, width / 4];
    return {
      name: 'deepseek2',
      keys: {
        ...expertKeys(d), expert_shared_count: 1, leading_dense_block_count: 1, 'rope.dimension_count': rope,
        'attention.head_count_kv': 1, 'attention.q_lora_rank': queryRank, 'attention.kv_lora_rank': rank,
        'attention.key_length': rank + rope, 'attention.value_length': rank,
        'attention.key_length_mla': headLength + rope, 'attention.value_length_mla': headLength,
      }, // prettier-ignore
      layer: (index) => ({
        attn_q_a_norm: [queryRank], attn_q_a: [width, queryRank], attn_q_b: [queryRank, heads * (headLength + rope)],
        attn_kv_a_norm: [rank], attn_kv_a_mqa: [width, rank + rope], attn_k_b: [headLength, rank, heads], attn_v_b: [rank, headLength, heads],
        attn_output: [heads * headLength, width], ffn_norm: [width],
        ...(index === 0 ? feedForward(width, d.hidden) : { ...experts(d), ...feedForward(width, width / 4, '_shexp') }),
      }), // prettier-ignore
    };
  },
  hybrid(d) {
    const { width, heads, headLength } = d;
    const inner = heads * headLength;
    const recurrent: Tensors = {
      attn_qkv: [width, 2 * inner], attn_gate: [width, inner], ssm_conv1d: [4, 2 * inner], 'ssm_dt.bias': [heads], ssm_a: [heads],
      ssm_beta: [width, heads], ssm_alpha: [width, heads], ssm_norm: [headLength], ssm_out: [inner, width],
    }; // prettier-ignore
    return {
      name: 'qwen35',
      keys: {
        'ssm.conv_kernel': 4, 'ssm.inner_size': inner, 'ssm.state_size': headLength, 'ssm.time_step_rank': heads, 'ssm.group_count': heads / 2,
        'rope.dimension_sections': [11, 11, 10, 0],
      }, // prettier-ignore
      layer: (index) => ({
        ...(index % 4 === 3 ? { ...attention(d, 2), ...headNorms(d) } : recurrent),
        post_attention_norm: [width],
        ...feedForward(width, d.hidden),
      }),
    };
  },
} satisfies Record<string, (dimensions: Dimensions) => Architecture>;

export type ArchitectureKind = keyof typeof ARCHITECTURES;

function tensorOf(name: string, dimensions: readonly number[]): TensorInfo {
  const values = dimensions.reduce((product, length) => product * length, 1);
  const isQuantised = dimensions.length > 1 && (dimensions[0] ?? 0) % 32 === 0;
  const full = /\.(?:bias|ssm_a)$/.test(name) ? name : `${name}.weight`;
  return { name: full, dimensions, isQuantised, bytes: isQuantised ? (values / 32) * 34 : values * 4 };
}

function vocabularyOf(size: number): [string, GgufValue][] {
  const { tokens, types } = tinyVocabulary();
  const list = (of: 'string' | 'i32', at: (id: number) => string | number): GgufValue => ({
    type: 'array',
    of,
    values: Array.from({ length: size }, (_, id) => at(id)),
  });
  return [
    ['tokenizer.ggml.model', { type: 'string', value: 'llama' }],
    ['tokenizer.ggml.tokens', list('string', (id) => tokens[id] ?? `filler${id}`)],
    ['tokenizer.ggml.token_type', list('i32', (id) => types[id] ?? 1)],
    ['tokenizer.ggml.bos_token_id', { type: 'u32', value: BEGIN_TOKEN }],
    ['tokenizer.ggml.eos_token_id', { type: 'u32', value: END_TOKEN }],
  ];
}

export function writeArchitecture(path: string, kind: ArchitectureKind, d: Dimensions): void {
  const { name, keys, layer }: Architecture = ARCHITECTURES[kind](d);
  const all: Architecture['keys'] = {
    context_length: 131_072, block_count: d.layers, embedding_length: d.width, feed_forward_length: d.hidden,
    'attention.head_count': d.heads, 'attention.head_count_kv': d.keyValueHeads,
    'attention.key_length': d.headLength, 'attention.value_length': d.headLength, ...keys,
  }; // prettier-ignore
  const metadata: [string, GgufValue][] = [
    ['general.architecture', { type: 'string', value: name }],
    [`${name}.attention.layer_norm_rms_epsilon`, { type: 'f32', value: 1e-5 }],
    ...Object.entries(all).map(([key, value]): [string, GgufValue] => [
      `${name}.${key}`,
      typeof value === 'number' ? { type: 'u32', value } : { type: 'array', of: 'i32', values: value },
    ]),
    ...vocabularyOf(d.vocabulary),
  ];
  const tensors = [
    tensorOf('token_embd', [d.width, d.vocabulary]),
    tensorOf('output_norm', [d.width]),
    tensorOf('output', [d.width, d.vocabulary]),
    ...Array.from({ length: d.layers }, (_, index) =>
      Object.entries({ attn_norm: [d.width], ...layer(index) }).map(([part, dimensions]) => tensorOf(`blk.${index}.${part}`, dimensions)),
    ).flat(),
  ];
  const { header, size } = encodeGgufHeader({ metadata, tensors });
  writeFileSync(path, header);
  truncateSync(path, size);
}
