import type { Token } from 'node-llama-cpp';

import type { Prediction, SamplerRun, SamplerSettings, Sequence, GrammarState } from '../../llama-cpp/sequence.ts';
import type { Draws, NativeSampler } from './native-sampler.ts';
import type { Lane, Outputs, Pipeline, Turn } from './pipeline.ts';

export interface StageSequenceOptions {
  readonly pipeline: Pipeline;
  readonly lane: Lane;
  readonly sampler: NativeSampler;
  readonly isRecurrent: boolean;
  /** The turn in which the current call is made. */
  readonly turn: () => Turn;
  readonly onDispose: () => void;
}

/** A sequence whose cache is spread over the stages. The logits are sampled on the head, right after their batch. */
export function stageSequence({ pipeline, lane, sampler, isRecurrent, turn, onDispose }: StageSequenceOptions): Sequence {
  const { history } = lane;
  const submit = (tokens: readonly Token[], outputs?: Outputs): Promise<void> => pipeline.submit(lane, tokens, outputs, turn());

  async function afterLast<T>(tokens: readonly Token[], read: (logits: Float32Array) => T | null): Promise<T | null> {
    let result = null as T | null;
    await submit(tokens, { rows: [tokens.length - 1], read: (_, logits) => void (result = read(logits)) });
    return result;
  }

  function drawOnce(logits: Float32Array, settings: SamplerSettings): Token | undefined {
    const draws = sampler.draws(settings.seed);
    try {
      return sampler.token(logits, settings, draws) ?? undefined;
    } finally {
      draws.free();
    }
  }

  function startRun(settings: SamplerSettings, grammar: GrammarState | undefined): SamplerRun {
    let draws: Draws | undefined;
    const reset = (): void => {
      draws?.free();
      draws = undefined;
    };
    return {
      next(previous, seed) {
        if (seed !== undefined) reset();
        return afterLast(previous, (logits) => sampler.token(logits, settings, (draws ??= sampler.draws(seed ?? settings.seed)), grammar));
      },
      end: async () => reset(),
    };
  }

  return {
    get tokens() {
      return history.tokens;
    },
    get length() {
      return history.tokens.length;
    },
    isRecurrent,
    truncate: async (length) => void (await pipeline.truncate(lane, length)),
    truncateTo: async (length) => history.truncate(await pipeline.truncate(lane, length)),
    append: (tokens) => submit(tokens),
    async predict(rows) {
      const predictions: (Prediction | undefined)[] = rows.map(() => undefined);
      await submit(
        rows.map(({ token }) => token),
        {
          rows: rows.flatMap(({ read }, index) => (read === undefined ? [] : [index])),
          read(index, logits) {
            const { read } = rows[index] ?? {};
            if (read?.result === 'token') predictions[index] = { token: drawOnce(logits, read.sampler) };
            else if (read !== undefined) predictions[index] = { distribution: sampler.distribution(logits, read.sampler) };
          },
        },
      );
      return predictions;
    },
    distributionAfter: (tokens, settings, grammar) => afterLast(tokens, (logits) => sampler.distribution(logits, settings, grammar)),
    startRun,
    async dispose() {
      await pipeline.truncate(lane, 0);
      onDispose();
    },
  };
}
