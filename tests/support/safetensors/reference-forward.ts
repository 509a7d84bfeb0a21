import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import type { Config } from './model-folder.ts';

/**
 * The forward pass of Transformers' Llama, Mistral, Qwen2 and Qwen3 in double precision, over the safetensors files of a folder.
 * It shares no code with the converter.
 */

interface RopeParameters {
  readonly rope_type?: string;
  readonly type?: string;
  readonly rope_theta?: number;
  readonly factor?: number;
  readonly low_freq_factor?: number;
  readonly high_freq_factor?: number;
  readonly original_max_position_embeddings?: number;
  readonly attention_factor?: number;
}

type Vector = number[];

/** The logits after each token. */
export function referenceLogits(folder: string, tokens: readonly number[]): Vector[] {
  const config = JSON.parse(readFileSync(path.join(folder, 'config.json'), 'utf8')) as Config;
  const weights = readWeights(folder);
  const { hidden_size: width, num_attention_heads: heads, num_key_value_heads: keyHeads } = config;
  const headSize = config.head_dim ?? width / heads;
  const { frequencies, magnitude } = ropeOf(config, headSize);

  const weight = (name: string): Vector => weights.get(`${name}.weight`) ?? fail(`there is no ${name}`);
  const linear = (name: string, x: Vector): Vector =>
    chunks(weight(name), x.length).map((row, i) => dot(row, x) + (weights.get(`${name}.bias`)?.[i] ?? 0));
  const norm = (name: string, x: Vector): Vector => {
    const scale = 1 / Math.sqrt(dot(x, x) / x.length + Number(config['rms_norm_eps']));
    return zip(x, weight(name), (value, gain) => value * scale * gain);
  };
  const rotate = (x: Vector, position: number): Vector => {
    const turned = [...x.slice(headSize / 2).map((value) => -value), ...x.slice(0, headSize / 2)];
    return x.map((value, i) => {
      const angle = position * (frequencies[i % (headSize / 2)] ?? 0);
      return magnitude * (value * Math.cos(angle) + (turned[i] ?? 0) * Math.sin(angle));
    });
  };

  let states = tokens.map((token) => weight('model.embed_tokens').slice(token * width, (token + 1) * width));
  for (let n = 0; n < config.num_hidden_layers; n++) {
    const layer = `model.layers.${n}`;
    const project = (side: string): Vector[][] =>
      states.map((x, position) => {
        const parts = chunks(linear(`${layer}.self_attn.${side}_proj`, norm(`${layer}.input_layernorm`, x)), headSize);
        const headNorm = `${layer}.self_attn.${side}_norm`;
        return side === 'v'
          ? parts
          : parts.map((head) => rotate(weights.has(`${headNorm}.weight`) ? norm(headNorm, head) : head, position));
      });
    const [queries, keys, values] = [project('q'), project('k'), project('v')];
    states = states.map((x, position) => {
      const attended = (queries[position] ?? []).flatMap((query, head) => {
        const past = (all: Vector[][]): Vector[] => all.slice(0, position + 1).map((at) => at[Math.floor((head * keyHeads) / heads)] ?? []);
        const shares = logSoftmax(past(keys).map((key) => dot(query, key) / Math.sqrt(headSize))).map(Math.exp);
        const rows = past(values);
        return query.map((_, i) => rows.reduce((sum, row, at) => sum + (row[i] ?? 0) * (shares[at] ?? 0), 0));
      });
      const residual = zip(x, linear(`${layer}.self_attn.o_proj`, attended), (a, b) => a + b);
      const input = norm(`${layer}.post_attention_layernorm`, residual);
      const [gate, up] = [linear(`${layer}.mlp.gate_proj`, input), linear(`${layer}.mlp.up_proj`, input)];
      const inner = zip(gate, up, (g, u) => (g / (1 + Math.exp(-g))) * u);
      return zip(residual, linear(`${layer}.mlp.down_proj`, inner), (a, b) => a + b);
    });
  }
  return states.map((x) => linear(config.tie_word_embeddings === true ? 'model.embed_tokens' : 'lm_head', norm('model.norm', x)));
}

export function logSoftmax(logits: Vector): Vector {
  const top = Math.max(...logits);
  const total = top + Math.log(logits.reduce((sum, logit) => sum + Math.exp(logit - top), 0));
  return logits.map((logit) => logit - total);
}

function ropeOf(config: Config, headSize: number): { frequencies: Vector; magnitude: number } {
  const rope = (config['rope_parameters'] ?? config['rope_scaling'] ?? {}) as RopeParameters;
  const { factor = 1, low_freq_factor: low = 1, high_freq_factor: high = 4, original_max_position_embeddings: original = 0 } = rope;
  const base = rope.rope_theta ?? Number(config['rope_theta'] ?? 10_000);
  const type = rope.rope_type ?? rope.type;
  const pairWith = (turns: number): number => (headSize * Math.log(original / (turns * 2 * Math.PI))) / (2 * Math.log(base));
  const frequencies = Array.from({ length: headSize / 2 }, (_, pair) => {
    const frequency = base ** ((-2 * pair) / headSize);
    if (type === 'linear') return frequency / factor;
    if (type === 'yarn') {
      const [first, last] = [Math.max(Math.floor(pairWith(32)), 0), Math.min(Math.ceil(pairWith(1)), headSize - 1)];
      const ramp = Math.min(Math.max((pair - first) / (last - first), 0), 1);
      return (frequency / factor) * ramp + frequency * (1 - ramp);
    }
    const wavelength = (2 * Math.PI) / frequency;
    if (type !== 'llama3' || wavelength < original / high) return frequency;
    if (wavelength > original / low) return frequency / factor;
    const smooth = (original / wavelength - low) / (high - low);
    return ((1 - smooth) * frequency) / factor + smooth * frequency;
  });
  return { frequencies, magnitude: type === 'yarn' ? (rope.attention_factor ?? 0.1 * Math.log(factor) + 1) : 1 };
}

function readWeights(folder: string): Map<string, Vector> {
  const weights = new Map<string, Vector>();
  for (const file of readdirSync(folder).filter((name) => name.endsWith('.safetensors'))) {
    const bytes = readFileSync(path.join(folder, file));
    const start = 8 + Number(bytes.readBigUInt64LE());
    const header = JSON.parse(bytes.toString('utf8', 8, start)) as Record<string, { dtype: string; data_offsets?: [number, number] }>;
    for (const [name, { dtype, data_offsets: range }] of Object.entries(header)) {
      if (range === undefined) continue;
      const { buffer } = Uint8Array.from(bytes.subarray(start + range[0], start + range[1]));
      const widened = dtype === 'BF16' ? Uint32Array.from(new Uint16Array(buffer), (bits) => bits * 65_536).buffer : buffer;
      weights.set(name, [...(dtype === 'F16' ? new Float16Array(buffer) : new Float32Array(widened))]);
    }
  }
  return weights;
}

function chunks(values: Vector, length: number): Vector[] {
  return Array.from({ length: values.length / length }, (_, i) => values.slice(i * length, (i + 1) * length));
}

function zip(a: Vector, b: Vector, combine: (a: number, b: number) => number): Vector {
  return a.map((value, i) => combine(value, b[i] ?? Number.NaN));
}

function dot(a: Vector, b: Vector): number {
  return a.reduce((sum, value, i) => sum + value * (b[i] ?? Number.NaN), 0);
}

function fail(why: string): never {
  throw new Error(why);
}
