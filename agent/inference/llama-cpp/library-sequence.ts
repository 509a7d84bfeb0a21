import {
  type ControlledEvaluateInputItem,
  type LlamaContextSequence,
  type LlamaModel,
  type SequenceEvaluateOptions,
  type Token,
  TokenBias,
} from 'node-llama-cpp';

import { engineStateOf } from './grammar.ts';
import { reseed } from './reseeding.ts';
import type { GrammarState, Row, SamplerRun, SamplerSettings, Sequence } from './sequence.ts';

/**
 * A sequence of node-llama-cpp.
 *
 * @param window the model's sliding window in tokens, or 0
 */
export function librarySequence(sequence: LlamaContextSequence, window = 0): Sequence {
  async function truncate(length: number): Promise<void> {
    const end = sequence.nextTokenIndex;
    if (length === 0) return sequence.clearHistory();
    if (length >= end) return;
    // The library reads tokens again only if the cut is at or before the first cached position. After a cut that is less than a window
    // beyond it, the next token would attend to an incomplete window.
    const firstCached = window === 0 ? 0 : sequence.stateCellsStartIndex;
    const isWindowCached = firstCached <= Math.max(0, length - window + 1);
    const start = isWindowCached ? length : Math.min(length, firstCached);
    const erased = sequence.contextTokens.slice(start, length);
    await sequence.eraseContextTokenRanges([{ start, end }]);
    if (erased.length > 0) await sequence.evaluateWithoutGeneratingNewTokens(erased);
  }

  function itemOf({ token, read }: Row): ControlledEvaluateInputItem {
    if (read === undefined) return token;
    const options = libraryOptions(sequence.model, read.sampler);
    return [token, { generateNext: read.result === 'token' ? { token: true, options } : { probabilities: true, options } }];
  }

  return {
    get tokens() {
      return sequence.contextTokens;
    },
    get length() {
      return sequence.nextTokenIndex;
    },
    get isRecurrent() {
      const { isRecurrent, isHybrid } = sequence.model.fileInsights;
      return isRecurrent || isHybrid;
    },
    truncate,
    truncateTo: truncate,
    append: (tokens) => sequence.evaluateWithoutGeneratingNewTokens([...tokens]),
    async predict(rows) {
      const results = await sequence.controlledEvaluate(rows.map(itemOf));
      return rows.map((_, index) => {
        const next = results[index]?.next;
        return next && { token: next.token ?? undefined, distribution: next.probabilities };
      });
    },
    async distributionAfter(tokens, sampler, grammar) {
      const masked = grammar === undefined ? {} : { grammarEvaluationState: engineStateOf(grammar).clone() };
      const options = { ...libraryOptions(sequence.model, sampler), ...masked, yieldEogToken: true };
      const run = sequence.evaluateWithMetadata([...tokens], { probabilities: true }, options);
      try {
        const { value, done } = await run.next();
        return done === true || value === undefined ? null : value.probabilities;
      } finally {
        await run.return();
      }
    },
    startRun: (sampler, grammar) => startRun(sequence, sampler, grammar),
    dispose: () => sequence.dispose(),
  };
}

function startRun(sequence: LlamaContextSequence, sampler: SamplerSettings, grammar: GrammarState | undefined): SamplerRun {
  let run: AsyncGenerator<Token, void> | undefined;
  let restore: (() => void) | undefined;
  let seedNow = sampler.seed ?? 0;

  async function endRun(): Promise<void> {
    const old = run;
    run = undefined;
    await old?.return();
  }

  return {
    async next(previous, seed) {
      if (seed !== undefined) {
        seedNow = seed;
        restore ??= reseed(sequence, () => seedNow);
        // If a run cannot be reseeded, each token gets its own run.
        if (restore === undefined) await endRun();
      }
      run ??= sequence.evaluate([...previous], {
        ...libraryOptions(sequence.model, { ...sampler, seed: seedNow }),
        ...(grammar && { grammarEvaluationState: engineStateOf(grammar) }),
        yieldEogToken: true,
      });
      const { value, done } = await run.next();
      return done === true || value === undefined ? null : value;
    },
    end() {
      restore?.();
      restore = undefined;
      return endRun();
    },
  };
}

type LibraryOptions = Pick<SequenceEvaluateOptions, 'temperature' | 'topK' | 'topP' | 'minP' | 'seed' | 'repeatPenalty' | 'tokenBias'>;

export function libraryOptions(model: LlamaModel, { biases, repetition, topK, ...plain }: SamplerSettings): LibraryOptions {
  const options: LibraryOptions = {
    ...plain,
    // The library uses a top-k of 40 for undefined. For null, which its types do not allow, it uses none.
    topK: topK as number,
    ...(biases && { tokenBias: () => biasOf(model, biases()) }),
  };
  if (repetition === undefined) return options;
  const { tokens, ...penalties } = repetition;
  return { ...options, repeatPenalty: { ...penalties, punishTokens: () => tokens() as Token[] } };
}

/**
 * Bypasses `TokenBias.set`, which ignores end tokens. A ban stays at -100: with minus infinity, if a grammar allows only banned tokens, the
 * engine draws an arbitrary one and aborts.
 */
function biasOf(model: LlamaModel, changes: ReadonlyMap<number, number>): TokenBias {
  return Object.assign(TokenBias.for(model), { _biases: changes });
}
