import { z } from 'zod';

import type { MetadataValue } from '#contract/gguf/gguf-writer.ts';

import { damaged, unsupported } from './model-folder.ts';

/** Rotary position embeddings, as Transformers' `modeling_rope_utils.py` defines their variants. */

const Positive = z.number().positive().nullish();
const Scaling = z.object({
  rope_type: z.string().nullish(),
  type: z.string().nullish(),
  rope_theta: Positive,
  partial_rotary_factor: Positive,
  factor: Positive,
  original_max_position_embeddings: z
    .number()
    .int()
    .positive()
    .max(2 ** 31)
    .nullish(),
  low_freq_factor: Positive,
  high_freq_factor: Positive,
  attention_factor: Positive,
  beta_fast: Positive,
  beta_slow: Positive,
  mscale: z.number().nullish(),
  mscale_all_dim: z.number().nullish(),
  truncate: z.boolean().nullish(),
});
type Scaling = z.infer<typeof Scaling>;

/** The fields of config.json. Transformers 5 writes `rope_parameters` instead of the others. */
export const RopeSettings = z.object({
  rope_theta: Positive,
  partial_rotary_factor: Positive,
  rope_scaling: Scaling.nullish(),
  rope_parameters: Scaling.nullish(),
});

export interface Rope {
  /** GGUF entries, without the architecture's prefix. */
  readonly metadata: Readonly<Record<string, MetadataValue>>;
  /** The divisor of each frequency. */
  readonly factors?: Float32Array;
  /** The context that the scaling provides. */
  readonly contextLength?: number;
}

const FILE = 'config.json';

/** @param takesFactors whether the engine reads a tensor of frequency factors for this architecture */
export function translateRope(
  config: z.infer<typeof RopeSettings> & { readonly max_position_embeddings: number },
  headSize: number,
  takesFactors: boolean,
): Rope {
  const scaling: Scaling = config.rope_scaling ?? config.rope_parameters ?? {};
  const base = scaling.rope_theta ?? config.rope_theta ?? config.rope_parameters?.rope_theta ?? 10_000;
  const type = scaling.rope_type ?? scaling.type ?? (typeof scaling.factor === 'number' ? missing('rope_type') : 'default');
  if ((scaling.partial_rotary_factor ?? config.partial_rotary_factor ?? 1) !== 1)
    throw unsupported(FILE, 'partial_rotary_factor is not supported');
  const metadata = { 'rope.dimension_count': { u32: headSize }, 'rope.freq_base': { f32: base } };
  // Dynamic scaling has no effect within max_position_embeddings, which is the longest context of the converted model.
  if (type === 'default' || type === 'dynamic') return { metadata };
  if (type === 'llama3' && takesFactors) return { metadata, factors: llama3Factors(scaling, base, headSize) };
  if (type !== 'linear' && type !== 'yarn') throw unsupported(FILE, `the rope scaling ${type} is not supported for this architecture`);
  const factor = scaling.factor ?? missing('factor');
  const scaled = { ...metadata, 'rope.scaling.type': type, 'rope.scaling.factor': { f32: factor } };
  if (type === 'linear') return { metadata: scaled };
  const original = scaling.original_max_position_embeddings ?? config.max_position_embeddings;
  return { metadata: { ...scaled, ...yarnEntries(scaling, factor, original) }, contextLength: Math.floor(original * factor) };
}

/** Long wavelengths are stretched by the factor, short ones are kept, and those between are interpolated. */
function llama3Factors(scaling: Scaling, base: number, headSize: number): Float32Array {
  const factor = scaling.factor ?? missing('factor');
  const low = scaling.low_freq_factor ?? missing('low_freq_factor');
  const high = scaling.high_freq_factor ?? missing('high_freq_factor');
  const original = scaling.original_max_position_embeddings ?? missing('original_max_position_embeddings');
  return Float32Array.from({ length: headSize / 2 }, (_, pair) => {
    const rotations = original / (2 * Math.PI * base ** ((2 * pair) / headSize));
    const kept = rotations <= low ? 0 : rotations >= high ? 1 : (rotations - low) / (high - low);
    return 1 / (kept + (1 - kept) / factor);
  });
}

function yarnEntries(scaling: Scaling, factor: number, original: number): Record<string, MetadataValue> {
  // The engine does not read these settings from the file.
  if ((scaling.beta_fast ?? 32) !== 32 || (scaling.beta_slow ?? 1) !== 1 || scaling.truncate === false || factor < 1)
    throw unsupported(FILE, 'YaRN is supported only with a factor of at least 1 and the default beta_fast, beta_slow and truncate');
  const magnitude = (scale: number): number => 0.1 * scale * Math.log(factor) + 1;
  const { mscale, mscale_all_dim: allDimensions } = scaling;
  const wanted = scaling.attention_factor ?? (mscale && allDimensions ? magnitude(mscale) / magnitude(allDimensions) : magnitude(1));
  // The engine multiplies this by the default magnitude.
  return { 'rope.scaling.original_context_length': { u32: original }, 'rope.scaling.attn_factor': { f32: wanted / magnitude(1) } };
}

function missing(field: string): never {
  throw damaged(FILE, `rope_scaling.${field}: is missing`);
}
