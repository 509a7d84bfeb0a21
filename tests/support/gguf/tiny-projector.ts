import { writeFileSync } from 'node:fs';

import { encodeGguf, type GgufContent, type GgufTensor, type GgufValue } from './gguf-writer.ts';
import { randomFrom, randomWeights } from './random-weights.ts';
import { WIDTH } from './tiny-llama.ts';

const IMAGE = 32;
const PATCH = 4;
const INNER = 32;
const HIDDEN = 64;

/** A projector of Gemma 3's design with random weights, for the tiny llama. It turns an image into 16 embeddings. */
export function tinyProjector({ seed = 1, width = WIDTH } = {}): GgufContent {
  const random = randomFrom(seed);
  const u32 = (value: number): GgufValue => ({ type: 'u32', value });
  const text = (value: string): GgufValue => ({ type: 'string', value });
  const half: GgufValue = { type: 'array', of: 'f32', values: [0.5, 0.5, 0.5] };
  const weights = (name: string, dimensions: number[], deviation: number): GgufTensor => {
    const count = dimensions.reduce((product, dimension) => product * dimension);
    return { name, dimensions, values: randomWeights(count, random, deviation) };
  };
  const ones = (name: string): GgufTensor => ({ name, dimensions: [INNER], values: new Float32Array(INNER).fill(1) });
  return {
    metadata: [
      ['general.architecture', text('clip')],
      ['general.type', text('mmproj')],
      ['clip.projector_type', text('gemma3')],
      ['clip.has_vision_encoder', { type: 'bool', value: true }],
      ['clip.use_gelu', { type: 'bool', value: true }],
      ['clip.vision.image_size', u32(IMAGE)],
      ['clip.vision.patch_size', u32(PATCH)],
      ['clip.vision.embedding_length', u32(INNER)],
      ['clip.vision.feed_forward_length', u32(HIDDEN)],
      ['clip.vision.projection_dim', u32(width)],
      ['clip.vision.block_count', u32(1)],
      ['clip.vision.attention.head_count', u32(1)],
      ['clip.vision.attention.layer_norm_epsilon', { type: 'f32', value: 1e-6 }],
      ['clip.vision.projector.scale_factor', u32(2)],
      ['clip.vision.image_mean', half],
      ['clip.vision.image_std', half],
    ],
    tensors: [
      weights('v.patch_embd.weight', [PATCH, PATCH, 3, INNER], 0.3),
      weights('v.position_embd.weight', [INNER, (IMAGE / PATCH) ** 2], 0.05),
      ...['attn_q', 'attn_k', 'attn_v', 'attn_out'].map((name) => weights(`v.blk.0.${name}.weight`, [INNER, INNER], 0.1)),
      weights('v.blk.0.ffn_up.weight', [INNER, HIDDEN], 0.1),
      weights('v.blk.0.ffn_down.weight', [HIDDEN, INNER], 0.1),
      ones('v.blk.0.ln1.weight'),
      ones('v.blk.0.ln2.weight'),
      ones('mm.soft_emb_norm.weight'),
      weights('mm.input_projection.weight', [width, INNER], 0.3),
    ],
  };
}

export function writeTinyProjector(path: string, options: Parameters<typeof tinyProjector>[0] = {}): void {
  writeFileSync(path, encodeGguf(tinyProjector(options)));
}
