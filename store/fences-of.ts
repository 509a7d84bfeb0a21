import type { Fence } from '#contract/primitives.ts';

import type { Change } from './changes.ts';

/** Fences of the attempts that these changes are about. */
export function fencesOf(changes: readonly Change[]): readonly Fence[] {
  return changes.flatMap((change) => ('shardId' in change ? [] : [change.type === 'end' ? change.fence : change.vote.fence]));
}
