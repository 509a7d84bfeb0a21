import { type Holders, holdersText, type EvictionTerms } from '#actors/services/scheduling/memory-rule.ts';
import { mibWords } from '#contract/agent/machine-limits.ts';
import { gib } from '#contract/gib.ts';
import { mentionOf } from '#contract/inference/hidden-models.ts';
import { MIB } from '#contract/primitives.ts';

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
  const parts = pools.map(({ gpu }, at) => `${gib(free[at] ?? 0)} ${gpu === null ? 'of main memory' : `on GPU ${gpu}`}`);
  const isFree = free.length === 1 ? `${gib(free[0] ?? 0)} are free` : `the free memory is ${parts.join(', ')}`;
  const limit = limitBytes === Infinity ? '' : ` (its user or its pool limits the memory to ${mibWords(limitBytes / MIB)})`;
  return `it needs about ${gib(needsBytes)} of memory, and ${isFree}${limit}${holdersText(holders)}`;
}
