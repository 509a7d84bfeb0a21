import { estimateModelMemory } from '#contract/gguf/memory-estimate.ts';
import type { ModelRow } from '#store/rows.ts';
import type { StoredModelRow } from '#store/stored-model-verbs.ts';

/** Generations at once that the memory estimate reckons with; agents load models for so many unless they are told otherwise. */
const USUAL_SEQUENCES = 4;

/** Estimates of what a model takes where it is loaded. */
export interface ModelNeed {
  readonly needsBytes: number;
  /** How finely it can be split over GPUs, where that is known. */
  readonly layers?: number | undefined;
}

/** By the header of the grid's file, else by what the device said that offers its own; an older agent says no more than the file's size. */
export function needOf({ size, contextSize }: ModelRow, stored: StoredModelRow | null, offered: ModelNeed | undefined): ModelNeed {
  if (stored === null) return offered ?? { needsBytes: size };
  const { header, adapter } = stored;
  const needsBytes = estimateModelMemory(header, { contextSize, sequences: USUAL_SEQUENCES }) + (adapter?.size ?? 0);
  return { needsBytes, layers: header.attention?.layers };
}
