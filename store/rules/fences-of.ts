import type { Fence } from '#contract/primitives.ts';

import type { Change } from '../changes.ts';

/** The fences of the attempts that these changes refer to. */
export function fencesOf(changes: readonly Change[]): readonly Fence[] {
  return changes.flatMap((change) => ('shardId' in change ? [] : ['fence' in change ? change.fence : change.vote.fence]));
}
