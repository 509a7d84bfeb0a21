import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { randomFrom, randomWeights } from '../gguf/random-weights.ts';
import { smallTokenizer } from './tokenizers.ts';

/** Writes model folders with random weights, in the layout of Hugging Face Transformers. */

export type FloatType = 'F32' | 'F16' | 'BF16';

export interface Config {
  readonly architectures: readonly string[];
  readonly num_hidden_layers: number;
  readonly hidden_size: number;
  readonly intermediate_size: number;
  readonly num_attention_heads: number;
  readonly num_key_value_heads: number;
  readonly head_dim?: number;
  readonly vocab_size: number;
  readonly tie_word_embeddings?: boolean;
  readonly attention_bias?: boolean;
  readonly mlp_bias?: boolean;
  readonly [field: string]: unknown;
}

export interface FolderOptions {
  readonly config?: Partial<Config>;
  readonly type?: FloatType;
  readonly shards?: number;
  readonly tokenizer?: object;
  /** Changes the tensors before they are written. */
  readonly edit?: (tensors: Map<string, Tensor>) => void;
}

export interface Tensor {
  readonly shape: readonly number[];
  readonly values: Float32Array;
}

const LLAMA: Config = {
  architectures: ['LlamaForCausalLM'],
  model_type: 'llama',
  num_hidden_layers: 2,
  hidden_size: 64,
  intermediate_size: 96,
  num_attention_heads: 4,
  num_key_value_heads: 2,
  vocab_size: 288,
  max_position_embeddings: 512,
  rms_norm_eps: 0.001,
  hidden_act: 'silu',
};

export const CHAT_TEMPLATE =
  "{% for m in messages %}<|im_start|>{{ m['role'] }}\n{{ m['content'] }}<|im_end|>\n{% endfor %}" +
  '{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}';

export function writeModelFolder(folder: string, options: FolderOptions = {}): Config {
  const { type = 'F32', shards = 1 } = options;
  const config = { ...LLAMA, ...options.config };
  writeTextFiles(folder, config, options.tokenizer);
  const random = randomFrom(7);
  const tensors = new Map<string, Tensor>();
  for (const [name, shape] of tensorShapes(config)) {
    const [rows = 1, columns = 1] = shape;
    const values = randomWeights(rows * columns, random, shape.length === 1 ? 0.3 : 1.5 / Math.sqrt(columns));
    tensors.set(name, { shape, values: name.includes('norm') ? values.map((value) => value + 1) : values });
  }
  options.edit?.(tensors);
  const weightMap: Record<string, string> = {};
  for (let shard = 0; shard < shards; shard++) {
    const file = shards === 1 ? 'model.safetensors' : `model-0000${shard + 1}-of-0000${shards}.safetensors`;
    const own = [...tensors].filter((_, index) => index % shards === shard);
    for (const [name] of own) weightMap[name] = file;
    const header = safetensorsHeader(new Map(own.map(([name, { shape }]) => [name, shape])), type);
    writeFileSync(path.join(folder, file), Buffer.concat([header, ...own.map(([, { values }]) => encodeFloats(values, type))]));
  }
  if (shards > 1) writeJson(folder, 'model.safetensors.index.json', { metadata: {}, weight_map: weightMap });
  return config;
}

export function writeTextFiles(folder: string, config: Config, tokenizer: object = smallTokenizer()): void {
  mkdirSync(folder, { recursive: true });
  writeJson(folder, 'config.json', config);
  writeJson(folder, 'tokenizer.json', tokenizer);
  writeJson(folder, 'tokenizer_config.json', { eos_token: '<|im_end|>', bos_token: null, chat_template: CHAT_TEMPLATE });
}

export function writeJson(folder: string, name: string, value: unknown): void {
  writeFileSync(path.join(folder, name), JSON.stringify(value, null, 2));
}

/** The tensors that Transformers saves for this configuration. */
export function tensorShapes(config: Config): Map<string, number[]> {
  const { hidden_size: width, intermediate_size: inner, vocab_size: vocabulary } = config;
  const head = config.head_dim ?? width / config.num_attention_heads;
  const [queries, keys] = [head * config.num_attention_heads, head * config.num_key_value_heads];
  const family = config.architectures[0];
  const shapes = new Map([['model.embed_tokens.weight', [vocabulary, width]]]);
  for (let layer = 0; layer < config.num_hidden_layers; layer++) {
    const add = (name: string, shape: number[], hasBias = false): void => {
      shapes.set(`model.layers.${layer}.${name}.weight`, shape);
      if (hasBias) shapes.set(`model.layers.${layer}.${name}.bias`, shape.slice(0, 1));
    };
    for (const [name, rows] of Object.entries({ q: queries, k: keys, v: keys }))
      add(`self_attn.${name}_proj`, [rows, width], config.attention_bias === true || family === 'Qwen2ForCausalLM');
    add('self_attn.o_proj', [width, queries], config.attention_bias);
    if (family === 'Qwen3ForCausalLM') for (const name of ['q', 'k']) add(`self_attn.${name}_norm`, [head]);
    for (const name of ['gate', 'up']) add(`mlp.${name}_proj`, [inner, width], config.mlp_bias);
    add('mlp.down_proj', [width, inner], config.mlp_bias);
    for (const name of ['input', 'post_attention']) add(`${name}_layernorm`, [width]);
  }
  shapes.set('model.norm.weight', [width]);
  if (config.tie_word_embeddings !== true) shapes.set('lm_head.weight', [vocabulary, width]);
  return shapes;
}

/** The start of a safetensors file. The values of the tensors follow it in this order. */
export function safetensorsHeader(shapes: ReadonlyMap<string, readonly number[]>, dtype: FloatType): Buffer {
  const entries: Record<string, unknown> = { __metadata__: { format: 'pt' } };
  let offset = 0;
  for (const [name, shape] of shapes) {
    const end = offset + shape.reduce((product, length) => product * length, dtype === 'F32' ? 4 : 2);
    entries[name] = { dtype, shape, data_offsets: [offset, end] };
    offset = end;
  }
  const json = Buffer.from(JSON.stringify(entries));
  const length = Buffer.alloc(8);
  length.writeBigUInt64LE(BigInt(json.length));
  return Buffer.concat([length, json]);
}

export function encodeFloats(values: Float32Array, type: FloatType): Uint8Array {
  if (type === 'F32') return new Uint8Array(values.buffer);
  if (type === 'F16') return new Uint8Array(Float16Array.from(values).buffer);
  return new Uint8Array(Uint16Array.from(new Uint32Array(values.buffer), (bits) => bits >>> 16).buffer);
}
