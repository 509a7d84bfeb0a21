import type { LlamaModel } from 'node-llama-cpp';

import { engineStateOf } from './grammar.ts';
import { RowSampler } from './row-sampler.ts';
import { SequenceCache, type SequenceCacheOptions } from './sequence-cache.ts';
import type { GrammarState, Prediction, SamplerRun, SamplerSettings, Sequence } from './sequence.ts';

export interface AddonSequenceOptions extends Omit<SequenceCacheOptions, 'llama' | 'isRecurrent'> {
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
    const cache = new SequenceCache(id, { ...shared, llama: model.llama, isRecurrent });
    return {
      get tokens() {
        return cache.tokens;
      },
      get length() {
        return cache.tokens.length;
      },
      isRecurrent,
      truncate: (length) => cache.truncate(length),
      truncateTo: (length) => cache.truncate(length),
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
      distributionAfter: (tokens, settings, grammar) =>
        cache.compute(tokens, {
          outputs: [tokens.length - 1],
          async read([row = 0]) {
            using sampler = newSampler();
            sampler.configure(settings, grammar && engineStateOf(grammar).clone());
            return (await sampler.distribution(row)) ?? noToken();
          },
        }),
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
    next: (previous, seed = settings.seed) =>
      cache.compute(previous, {
        outputs: [previous.length - 1],
        async read([row = 0]) {
          sampler ??= newSampler();
          sampler.configure({ ...settings, seed: seed ?? 0 }, grammar && engineStateOf(grammar));
          return (await sampler.token(row)) ?? noToken();
        },
      }),
    async end() {
      sampler?.[Symbol.dispose]();
      sampler = undefined;
    },
  };
}

function noToken(): never {
  throw new Error('the sampler had no token to draw');
}
