import { type Holders, holdersText, type EvictionTerms } from '#actors/services/scheduling/memory-rule.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { mentionOf } from '#contract/inference/hidden-models.ts';

import type { BytesByPool, MemoryPool } from './memory-pools.ts';
import { modelOfStageKey } from './stage.protocol.ts';

interface Shortage {
  readonly needsBytes: number;
  readonly pools: readonly MemoryPool[];
  readonly free: BytesByPool;
  readonly limitBytes: number;
  readonly holders: Holders;
}

export function holderName(key: string, terms?: EvictionTerms): string {
  return `${mentionOf(modelOfStageKey(key) ?? key)}${terms?.fixed === undefined ? '' : ` (${terms.fixed})`}`;
}

/** Why a model does not fit, and what holds the memory. */
export function shortageText({ needsBytes, pools, free, limitBytes, holders }: Shortage): string {
  const parts = pools.map(({ gpu }, at) => `${sizeText(free[at] ?? 0)} ${gpu === null ? 'of main memory' : `on GPU ${gpu}`}`);
  const isFree = free.length === 1 ? `${sizeText(free[0] ?? 0)} are free` : `the free memory is ${parts.join(', ')}`;
  const limit = limitBytes === Infinity ? '' : ` (its user or its pool limits the memory to ${sizeText(limitBytes)})`;
  return `it needs about ${sizeText(needsBytes)} of memory, and ${isFree}${limit}${holdersText(holders)}`;
}
