import type { Quantization } from '#contract/inference/quantization.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';

import { type AuditedModel, withModel } from './audited-model.ts';

export const VOCABULARY = 49_152;
/** The file that every device claims to serve. */
const HASH = 'aa'.repeat(32);

/** Loads SmolLM2-135M-Instruct on one thread for the duration of `use`. */
export async function withTrained<T>(weights: Quantization, sequences: number, use: (model: AuditedModel) => Promise<T>): Promise<T> {
  const modelPath = await hubModel(SMOL, weights);
  return withModel({ modelPath, model: HASH, device: `dev-${weights}`, contextSize: 512, threads: 1, sequences }, use);
}
