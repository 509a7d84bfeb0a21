import { expect, it } from 'vitest';

import type { LoadedModel } from '#agent/inference/llama-cpp/loaded-model.ts';
import type { Draft } from '#agent/inference/llama-cpp/sequence.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import { sampling } from '../model-on-trial.ts';
import { countsOf, draftingEngine, type DraftingOptions, draftsOf, FEW_LETTERS, PROMPT } from './drafting-engine.ts';

const SAMPLES = 2_000;
/** The standard normal quantile of 0.9999. */
const LIMIT = 3.72;

type Histogram = Map<string, number>;

/** Counts the three tokens after the first, which never has a draft. */
async function sample(options: DraftingOptions, changes: Partial<SamplingOptions>, drafts: boolean, firstSeed: number) {
  const { complete } = await draftingEngine(options);
  const histogram: Histogram = new Map();
  let accepted = 0;
  for (let seed = firstSeed; seed < firstSeed + SAMPLES; seed++) {
    const draws = { maxTokens: 5, seed, logitBias: FEW_LETTERS, ...changes };
    const completed = await complete({ prompt: PROMPT, sampling: sampling(draws) }, drafts);
    const key = completed.ids.slice(1, 4).join();
    histogram.set(key, (histogram.get(key) ?? 0) + 1);
    accepted += countsOf(completed).accepted;
  }
  return { histogram, accepted };
}

/** Pearson's chi-squared statistic of two samples of equal size, as a standard normal score (Wilson and Hilferty). */
function distance(one: Histogram, other: Histogram): number {
  const cells = [...new Set([...one.keys(), ...other.keys()])].map((key) => [one.get(key) ?? 0, other.get(key) ?? 0] as const);
  const chiSquared = cells.reduce((sum, [a, b]) => sum + (a - b) ** 2 / (a + b), 0);
  const variance = 2 / (9 * (cells.length - 1));
  return (Math.cbrt(chiSquared / (cells.length - 1)) - 1 + variance) / Math.sqrt(variance);
}

/** A planted fault: a quarter of the draft tokens are accepted whatever was sampled. */
function lenient(loaded: LoadedModel): Pick<LoadedModel, 'openSequence'> {
  const random = randomFrom(7);
  function planted<T>(draft: Draft<T> | undefined, asResult: (token: number) => T): Draft<T> | undefined {
    if (draft === undefined) return undefined;
    const { tokens } = draft;
    // Token 0 only fills a draft.
    return { tokens, accepts: (result, n) => draft.accepts(tokens[n] && random() < 0.25 ? asResult(tokens[n]) : result, n) };
  }
  return {
    openSequence() {
      const sequence = loaded.openSequence();
      const startRun = sequence.startRun.bind(sequence);
      sequence.startRun = (settings, grammar) => {
        const run = startRun(settings, grammar);
        return {
          ...run,
          next: (previous, seedAfter, draft) =>
            run.next(
              previous,
              seedAfter,
              planted(draft, (token) => token as never),
            ),
        };
      };
      return sequence;
    },
  };
}

it.each<{ what: string; changes: Partial<SamplingOptions> }>([
  { what: 'the engine’s sampler', changes: { temperature: 2 } },
  { what: 'penalties', changes: { temperature: 1, frequencyPenalty: 1, topP: 0.98 } },
  { what: 'log-probabilities', changes: { temperature: 1.5, logprobs: 0 } },
])('drafts keep the distribution of $what, and a rule that accepts too much does not', async ({ changes }) => {
  const plain = await sample({}, changes, false, 0);
  // Other seeds, because the same ones would give the same tokens.
  const drafted = await sample({ change: (loaded) => draftsOf(3, loaded) }, changes, true, SAMPLES);
  const faulty = await sample({ change: (loaded) => ({ ...draftsOf(3, loaded), ...lenient(loaded) }) }, changes, true, SAMPLES);
  expect(plain.histogram.size).toBeGreaterThan(10);
  expect(drafted.accepted).toBeGreaterThan(SAMPLES / 4);
  expect(distance(plain.histogram, drafted.histogram)).toBeLessThan(LIMIT);
  expect(distance(plain.histogram, faulty.histogram)).toBeGreaterThan(LIMIT);
});
