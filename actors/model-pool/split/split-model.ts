import { DEFAULT_SEQUENCES, sequenceCounts } from '#contract/gguf/default-context.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { estimateSliceMemory } from '#contract/gguf/slice-memory.ts';
import { cutPointsOf } from '#contract/gguf/split-architectures.ts';
import type { ModelSettings } from '#contract/inference/model-settings.ts';

import type { PlanRequest, SplitModel } from './plan-split.ts';

/** What determines how a model is split. */
export interface SplitSubject {
  readonly header: GgufHeader;
  readonly hasAdapter: boolean;
  readonly contextSize: number;
  readonly settings: Pick<ModelSettings, 'sequences' | 'kvCache' | 'split'>;
}

/** The part of a planner's request that depends only on the model. */
export type SplitNeed = Pick<PlanRequest, 'model' | 'count' | 'sequences'>;

/** The assumed share of a mixture's experts that one token uses. Published models have 1/32 to 1/4. */
const ACTIVE_EXPERT_SHARE = 1 / 8;

/** The last model that was derived from each header. A plan needs thousands of estimates, and lists of models are polled. */
const derived = new WeakMap<GgufHeader, { readonly use: string; readonly model: SplitModel }>();

/** Returns the reason as a string if the model cannot be split. */
export function splitNeedOf({ header, hasAdapter, contextSize, settings }: SplitSubject): SplitNeed | string {
  const { sequences, kvCache, split: count = null } = settings;
  const points = hasAdapter ? { reason: 'it has an adapter' } : cutPointsOf(header);
  const { layout } = header;
  if ('reason' in points || layout == null) return `it cannot be split: ${'reason' in points ? points.reason : 'its layers are unknown'}`;
  const need = { count, sequences: sequences === null ? sequenceCounts(DEFAULT_SEQUENCES) : [sequences] };
  const use = `${contextSize} ${kvCache}`;
  const known = derived.get(header);
  if (known?.use === use) return { ...need, model: known.model };

  const facts = { ...header, layout };
  const estimates = new Map<number, number>();
  const readBefore = [0];
  for (const { weightBytes, expertBytes } of layout.layers)
    readBefore.push((readBefore.at(-1) ?? 0) + weightBytes - expertBytes * (1 - ACTIVE_EXPERT_SHARE));
  const model: SplitModel = {
    cuts: [0, ...points.cuts, points.layers],
    excludedLengths: points.excludedLengths,
    bytesOf(from, to, parallel) {
      const key = (parallel * (points.layers + 1) + from) * (points.layers + 1) + to;
      const bytes = estimates.get(key) ?? estimateSliceMemory(facts, { from, to }, { contextSize, sequences: parallel, kvCache });
      estimates.set(key, bytes);
      return bytes;
    },
    readBytesOf: (from, to) =>
      Math.round((readBefore[to] ?? 0) - (readBefore[from] ?? 0)) + (to === points.layers ? layout.outputBytes : 0),
  };
  derived.set(header, { use, model });
  return { ...need, model };
}
