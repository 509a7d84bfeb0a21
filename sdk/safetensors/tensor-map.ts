import { bytesFile, type TensorToWrite } from '#contract/gguf/gguf-writer.ts';

import type { ModelConfig } from './model-config.ts';
import { damaged, unsupported } from './model-folder.ts';
import { finiteValues, interleaveHeads, widen } from './tensor-data.ts';
import type { FloatType, StoredTensor } from './weight-files.ts';

/** A tensor that the architecture requires. */
interface Mapping {
  /** The tensor's names in Transformers and in GGUF. */
  readonly from: string;
  readonly to: string;
  readonly shape: readonly number[];
  /** Set if its rows are interleaved: the number of heads. */
  readonly heads?: number | undefined;
}

export const GGML_TYPE: Readonly<Record<FloatType, number>> = { F32: 0, F16: 1, BF16: 30 };
const EMBEDDINGS = 'model.embed_tokens.weight';
const OUTPUT = 'lm_head.weight';

/**
 * The GGUF tensors of a model. Matrices keep their type, and vectors become F32, so no value is rounded.
 *
 * @throws GridError BAD_MODEL for a tensor that is missing, has the wrong shape or does not belong to the architecture
 */
export function mapTensors(config: ModelConfig, stored: ReadonlyMap<string, StoredTensor>): TensorToWrite[] {
  const unused = new Map(stored);
  if (config.isTied) {
    // A tied pair is saved under either name, or under both.
    const shared = stored.get(EMBEDDINGS) ?? stored.get(OUTPUT);
    if (shared !== undefined) unused.set(EMBEDDINGS, shared);
    unused.delete(OUTPUT);
  }
  const tensors = mappingsOf(config).map((mapping) => {
    const tensor = unused.get(mapping.from);
    if (tensor === undefined) throw damaged('config.json', `the model needs the tensor ${mapping.from}, which no weight file has`);
    unused.delete(mapping.from);
    return convert(tensor, mapping, config.headSize);
  });
  // Old checkpoints include the rotary frequencies, which follow from the configuration.
  const extra = [...unused.values()].find(({ name }) => !name.endsWith('.rotary_emb.inv_freq'));
  if (extra !== undefined) throw unsupported(extra.file, `the tensor ${extra.name} is not part of the model that config.json describes`);
  const { ropeFactors } = config;
  if (ropeFactors === null) return tensors;
  const data = bytesFile(new Uint8Array(ropeFactors.buffer));
  return [...tensors, { name: 'rope_freqs.weight', dimensions: [ropeFactors.length], type: GGML_TYPE.F32, data }];
}

function convert(tensor: StoredTensor, { to, shape, heads }: Mapping, headSize: number): TensorToWrite {
  if (tensor.shape.join() !== shape.join()) {
    const shapes = `[${tensor.shape.join(', ')}], but config.json implies [${shape.join(', ')}]`;
    throw damaged(tensor.file, `the tensor ${tensor.name} has the shape ${shapes}`);
  }
  const data = heads === undefined ? finiteValues(tensor) : interleaveHeads(finiteValues(tensor), heads, headSize);
  const values = shape.length === 1 ? { type: GGML_TYPE.F32, data: widen(data, tensor.type) } : { type: GGML_TYPE[tensor.type], data };
  return { name: to, dimensions: shape.toReversed(), ...values };
}

function mappingsOf(config: ModelConfig): Mapping[] {
  const { width, vocabularySize, layers } = config;
  const layer = layerMappings(config);
  return [
    { from: EMBEDDINGS, to: 'token_embd.weight', shape: [vocabularySize, width] },
    ...Array.from({ length: layers }, (_, n) =>
      layer.map((mapping) => ({ ...mapping, from: `model.layers.${n}.${mapping.from}`, to: `blk.${n}.${mapping.to}` })),
    ).flat(),
    norm('model.norm', 'output_norm', width),
    ...(config.isTied ? [] : [{ from: OUTPUT, to: 'output.weight', shape: [vocabularySize, width] }]),
  ];
}

function layerMappings(config: ModelConfig): Mapping[] {
  const { architecture, width, feedForward, heads, keyValueHeads, headSize, hasAttentionBias, hasFeedForwardBias } = config;
  const hasInputBias = hasAttentionBias || architecture === 'qwen2';
  const isInterleaved = architecture === 'llama';
  return [
    norm('input_layernorm', 'attn_norm', width),
    ...linear('self_attn.q_proj', 'attn_q', [heads * headSize, width], hasInputBias, isInterleaved ? heads : undefined),
    ...linear('self_attn.k_proj', 'attn_k', [keyValueHeads * headSize, width], hasInputBias, isInterleaved ? keyValueHeads : undefined),
    ...linear('self_attn.v_proj', 'attn_v', [keyValueHeads * headSize, width], hasInputBias),
    ...linear('self_attn.o_proj', 'attn_output', [width, heads * headSize], hasAttentionBias),
    ...(architecture === 'qwen3' ? ['q', 'k'].map((side) => norm(`self_attn.${side}_norm`, `attn_${side}_norm`, headSize)) : []),
    norm('post_attention_layernorm', 'ffn_norm', width),
    ...linear('mlp.gate_proj', 'ffn_gate', [feedForward, width], hasFeedForwardBias),
    ...linear('mlp.up_proj', 'ffn_up', [feedForward, width], hasFeedForwardBias),
    ...linear('mlp.down_proj', 'ffn_down', [width, feedForward], hasFeedForwardBias),
  ];
}

function norm(from: string, to: string, length: number): Mapping {
  return { from: `${from}.weight`, to: `${to}.weight`, shape: [length] };
}

function linear(from: string, to: string, shape: readonly [rows: number, columns: number], hasBias: boolean, heads?: number): Mapping[] {
  const weight = { from: `${from}.weight`, to: `${to}.weight`, shape, heads };
  return hasBias ? [weight, { from: `${from}.bias`, to: `${to}.bias`, shape: [shape[0]], heads }] : [weight];
}
