import { SamplingDefaults } from '../inference/sampling-defaults.ts';

/** The names under `general.sampling` in a GGUF file, and in generation_config.json. */
const NAMES = [
  { setting: 'temperature', gguf: 'temp', json: 'temperature' },
  { setting: 'topP', gguf: 'top_p', json: 'top_p' },
  { setting: 'topK', gguf: 'top_k', json: 'top_k' },
  { setting: 'minP', gguf: 'min_p', json: 'min_p' },
  { setting: 'repetitionPenalty', gguf: 'penalty_repeat', json: 'repetition_penalty' },
] as const;

/** The sampling values of a model's publisher, as far as they are valid settings. */
export function recommendedSampling(read: (names: (typeof NAMES)[number]) => unknown): { sampling?: SamplingDefaults } {
  const values = NAMES.flatMap((names) => {
    const value = SamplingDefaults.shape[names.setting].safeParse(read(names)).data;
    // As a 32-bit float, 0.6 is 0.6000000238.
    return value === undefined ? [] : [[names.setting, Number(value.toPrecision(6))] as const];
  });
  return values.length === 0 ? {} : { sampling: Object.fromEntries(values) };
}
