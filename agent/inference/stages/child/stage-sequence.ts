import type { Token } from 'node-llama-cpp';

import {
  type Draft,
  type GrammarState,
  NO_DRAFT,
  outputsOf,
  type Prediction,
  type SamplerRun,
  type SamplerSettings,
  type Sequence,
} from '../../llama-cpp/sequence.ts';
import type { NativeSampler } from './native-sampler.ts';
import type { PipelineSequence, Outputs, HeadPipeline, Scheduling } from './pipeline.ts';

export interface StageSequenceOptions {
  readonly pipeline: HeadPipeline;
  /** The pipeline's state of this sequence. */
  readonly lane: PipelineSequence;
  readonly sampler: NativeSampler;
  readonly isRecurrent: boolean;
  readonly hasCheckpoints: boolean;
  /** How the current call is scheduled. */
  readonly scheduling: () => Scheduling;
  readonly onDispose: () => void;
}

/** A sequence whose cache is spread over the stages of a split model. The last stage samples the logits right after their batch. */
export function stageSequence({
  pipeline,
  lane,
  sampler,
  isRecurrent,
  hasCheckpoints,
  scheduling,
  onDispose,
}: StageSequenceOptions): Sequence {
  const { history } = lane;
  const submit = (tokens: readonly Token[], outputs?: Outputs): Promise<void> => pipeline.submit(lane, tokens, outputs, scheduling());

  /** A draft goes around the stages in the batch of its token. They remove its rejected part when they get the sequence's next batch. */
  async function step<T>(
    previous: readonly Token[],
    draft: Draft<T>,
    resultOf: (logits: Float32Array, accepted: number) => T | null,
  ): Promise<T | null> {
    const length = history.tokens.length + previous.length;
    let result = null as T | null;
    let accepted = 0;
    await submit([...previous, ...draft.tokens], {
      rows: outputsOf(previous, draft),
      read(row, logits) {
        if (row > previous.length - 1 + accepted) return;
        result = resultOf(logits, accepted);
        if (result !== null && accepted < draft.tokens.length && draft.accepts(result, accepted)) accepted += 1;
      },
    });
    await pipeline.truncate(lane, length + accepted);
    return result;
  }

  function drawOnce(logits: Float32Array, settings: SamplerSettings, grammar?: GrammarState): Token | null {
    const draws = sampler.draws(settings.seed);
    try {
      return sampler.token(logits, settings, draws, grammar);
    } finally {
      draws.free();
    }
  }

  function startRun(settings: SamplerSettings, grammar: GrammarState | undefined): SamplerRun {
    return {
      next: (previous, seedAfter, draft = NO_DRAFT) =>
        step(previous, draft, (logits, accepted) => drawOnce(logits, { ...settings, seed: seedAfter(accepted) }, grammar)),
      async end() {},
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
    hasCheckpoints,
    checkpoint: async () => void (lane.checkpointAt = hasCheckpoints ? history.tokens.length : undefined),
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
            if (read?.result === 'token') predictions[index] = { token: drawOnce(logits, read.sampler) ?? undefined };
            else if (read !== undefined) predictions[index] = { distribution: sampler.distribution(logits, read.sampler) };
          },
        },
      );
      return predictions;
    },
    startRun,
    async dispose() {
      await pipeline.truncate(lane, 0);
      onDispose();
    },
  };
}
