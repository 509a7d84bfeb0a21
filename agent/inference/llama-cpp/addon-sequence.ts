import type { LlamaModel, Token } from 'node-llama-cpp';

import { engineStateOf } from './grammar.ts';
import { RowSampler } from './row-sampler.ts';
import { SequenceCache, type SequenceCacheOptions } from './sequence-cache.ts';
import {
  type Draft,
  type GrammarState,
  NO_DRAFT,
  outputsOf,
  type Prediction,
  type SamplerRun,
  type SamplerSettings,
  type Sequence,
} from './sequence.ts';

export interface AddonSequenceOptions extends Omit<SequenceCacheOptions, 'llama'> {
  readonly model: LlamaModel;
}

/** Returns a function that opens an empty sequence of a node-llama-cpp context. It reuses freed ids in order, and otherwise counts up. */
export function addonSequences({ model, ...shared }: AddonSequenceOptions): () => Sequence {
  const isRecurrent = model.fileInsights.isRecurrent || model.fileInsights.isHybrid;
  const newSampler = (): RowSampler => new RowSampler(model, shared.context);
  const freed: number[] = [];
  let opened = 0;
  return () => {
    const id = freed.shift() ?? opened++;
    const cache = new SequenceCache(id, { ...shared, llama: model.llama });
    return {
      get tokens() {
        return cache.tokens;
      },
      get length() {
        return cache.tokens.length;
      },
      isRecurrent,
      hasCheckpoints: shared.checkpoints.count > 0,
      saving: cache,
      copying: cache,
      checkpoint: (followsUser) => cache.checkpoint(followsUser),
      truncate: (length, cancelled) => cache.truncate(length, cancelled),
      truncateTo: (length) => cache.truncateTo(length),
      append: (tokens) => cache.append(tokens),
      predict(rows) {
        const outputs = rows.flatMap(({ read }, index) => (read === undefined ? [] : [index]));
        async function readAll(batchRows: Uint32Array): Promise<(Prediction | undefined)[]> {
          using sampler = newSampler();
          const predictions: (Prediction | undefined)[] = [];
          let next = 0;
          for (const { read } of rows) {
            if (read === undefined) {
              predictions.push(undefined);
              continue;
            }
            const row = batchRows[next++] ?? 0;
            sampler.configure(read.sampler);
            predictions.push(
              read.result === 'token' ? { token: await sampler.token(row) } : { distribution: await sampler.distribution(row) },
            );
          }
          return predictions;
        }
        return cache.compute(
          rows.map(({ token }) => token),
          { outputs, read: readAll },
        );
      },
      startRun: (settings, grammar) => startRun(cache, newSampler, settings, grammar),
      async dispose() {
        await cache.clear();
        freed.push(id);
      },
    };
  };
}

function startRun(
  cache: SequenceCache,
  newSampler: () => RowSampler,
  settings: SamplerSettings,
  grammar: GrammarState | undefined,
): SamplerRun {
  let sampler: RowSampler | undefined;
  return {
    next: (previous, seedAfter, draft = NO_DRAFT) =>
      step(cache, previous, draft, (row, accepted) => {
        sampler ??= newSampler();
        sampler.configure({ ...settings, seed: seedAfter(accepted) }, grammar && engineStateOf(grammar));
        return sampler.token(row);
      }),
    async end() {
      sampler?.[Symbol.dispose]();
      sampler = undefined;
    },
  };
}

/** Computes `previous` and the draft in one batch, and returns the result after the last accepted token. */
async function step<T>(
  cache: SequenceCache,
  previous: readonly Token[],
  draft: Draft<T>,
  resultOf: (row: number, accepted: number) => Promise<T | undefined>,
): Promise<T> {
  const length = cache.tokens.length + previous.length;
  let accepted = 0;
  const last = await cache.compute([...previous, ...draft.tokens], {
    outputs: outputsOf(previous, draft),
    async read(rows) {
      for (; ; accepted++) {
        const result = (await resultOf(rows[accepted] ?? 0, accepted)) ?? noToken();
        if (accepted === draft.tokens.length || !draft.accepts(result, accepted)) return result;
      }
    },
  });
  await cache.truncate(length + accepted);
  return last;
}

function noToken(): never {
  throw new Error('the sampler had no token to draw');
}
