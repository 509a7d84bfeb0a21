import { GivenField } from '#contract/inference/generation.ts';
import { REPETITION_WINDOW, type SamplingOptions } from '#contract/inference/sampling.ts';
import { SamplingDefaults } from '#contract/inference/model-settings.ts';

import { withinLimit } from './request/schema-parts.ts';

/** The names of each value in a request. They are the same in all dialects that have the value. */
const FIELDS: Readonly<Record<GivenField, readonly string[]>> = {
  temperature: ['temperature'],
  topP: ['top_p'],
  topK: ['top_k'],
  minP: ['min_p'],
  frequencyPenalty: ['frequency_penalty'],
  presencePenalty: ['presence_penalty'],
  repetitionPenalty: ['repetition_penalty', 'repeat_penalty'],
  seed: ['seed'],
  repetitionWindow: ['repeat_last_n'],
  parallelCalls: ['parallel_tool_calls'],
  thinking: ['reasoning_effort', 'reasoning', 'enable_thinking', 'thinking', 'think', 'chat_template_kwargs'],
};
const KEYS = SamplingDefaults.keyof().options;

function has(body: unknown, field: string): boolean {
  return Reflect.get(Object(body) as object, field) != null;
}

/** The fields that the request body or the model's defaults set. */
export function givenFieldsOf(body: unknown, defaults: SamplingDefaults & { readonly thinking?: unknown }): GivenField[] {
  const { seed, tool_choice: choice } = Object(body) as Record<string, unknown>;
  return GivenField.options.filter((key) => {
    // The seed -1 means a random one.
    if (key === 'seed' && seed === -1) return false;
    if (key === 'parallelCalls' && has(choice, 'disable_parallel_tool_use')) return true;
    return has(defaults, key) || FIELDS[key].some((field) => has(body, field));
  });
}

/** The model's defaults whose fields the request body leaves out or sets to null. */
export function defaultsFor(body: unknown, defaults: SamplingDefaults): SamplingDefaults {
  const isLeftOut = (key: keyof SamplingDefaults): boolean => !FIELDS[key].some((field) => has(body, field));
  return Object.fromEntries(KEYS.flatMap((key) => (defaults[key] !== undefined && isLeftOut(key) ? [[key, defaults[key]]] : [])));
}

/** The sampling options that the request would have had with these values in its body. */
export function withDefaults(requested: SamplingOptions, defaults: SamplingDefaults): SamplingOptions {
  // Ollama's dialect has a default for `topK`, which the model's replaces even if that is 0.
  const { topK: _topK, ...withoutTopK } = requested;
  const sampling = defaults.topK === undefined ? requested : withoutTopK;
  const { temperature = sampling.temperature, topP = sampling.topP, repetitionPenalty: penalty = 1, ...others } = defaults;
  return {
    ...sampling,
    temperature,
    topP,
    // Values without effect are left out, as they are from a request's body.
    ...Object.fromEntries(Object.entries(others).filter(([, value]) => value !== 0)),
    ...(penalty === 1 ? {} : { repetition: { penalty, window: REPETITION_WINDOW } }),
  };
}

/** Applies the request's `repeat_last_n` to all penalties, also the model's, as llama.cpp does. @param body has passed its schema */
export function withPenaltyWindow(sampling: SamplingOptions, body: unknown): SamplingOptions {
  const { repeat_last_n: given } = Object(body) as Record<string, unknown>;
  const { repetition, frequencyPenalty, presencePenalty, ...unpenalized } = sampling;
  if (typeof given !== 'number' || (repetition ?? frequencyPenalty ?? presencePenalty) === undefined) return sampling;
  const window = Math.trunc(given);
  return window === 0 ? unpenalized : { ...sampling, repetition: { penalty: repetition?.penalty ?? 1, window: withinLimit(window) } };
}
