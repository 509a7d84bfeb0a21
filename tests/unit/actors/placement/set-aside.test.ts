import { describe, expect, it } from 'vitest';

import type { AttemptOutcome } from '#actors/placement/placement.protocol.ts';
import type { PlacementState } from '#actors/placement/placement.state.ts';
import type { Fence } from '#contract/primitives.ts';

import { stateOf, candidate, job, leasesOf, node } from './scene.ts';

const NOW = { at: 0, random: () => 0 };

describe('a job whose last claim found nothing', () => {
  /** Two of its attempts run on `a`. Then a claim finds nothing, with `before` and `during` it. */
  function exhausted(slots: number, around: Partial<Record<'before' | 'during', (state: PlacementState, fence: Fence) => void>> = {}) {
    const state = stateOf(node('a', { slots }), node('b'));
    state.openJob(job('j'));
    const shards = [candidate('j', 1, ['b']), candidate('j', 1, ['b'])];
    const leases = leasesOf(shards, state.place(shards, NOW));
    state.settle(leases);
    const { fence } = leases[0] ?? expect.unreachable();
    around.before?.(state, fence);
    const draws = state.draws(100, 0);
    around.during?.(state, fence);
    state.settle([], draws);
    expect([draws.length, state.draws(100, 0)]).toEqual([1, []]);
    return { state, fence };
  }

  function isAskedAfter(outcome: AttemptOutcome, { state, fence }: ReturnType<typeof exhausted>): boolean {
    state.vacate([fence]);
    state.release(fence, { outcome, at: 0 });
    return state.draws(100, 0).length > 0;
  }

  it('is retried after an attempt ends without an accepted vote, but not after an accepted one', () => {
    expect(isAskedAfter('accepted', exhausted(4))).toBe(false);
    expect(isAskedAfter('none', exhausted(4))).toBe(true);
  });

  it.each(['before', 'during'] as const)('is retried if a vote arrived %s that claim, which skips locked shards', (when) => {
    expect(isAskedAfter('accepted', exhausted(4, { [when]: (state: PlacementState, fence: Fence) => state.vacate([fence]) }))).toBe(true);
  });

  it('is retried if a machine was full, since a shard may need that machine', () => {
    expect(isAskedAfter('accepted', exhausted(2))).toBe(true);
  });

  it('is retried if another claim ran concurrently', () => {
    expect(isAskedAfter('accepted', exhausted(4, { during: (state) => state.noteSkippedShards() }))).toBe(true);
  });

  it('is retried if a machine joined during or after that claim', () => {
    expect(isAskedAfter('accepted', exhausted(4, { during: (state) => state.addNode(node('c')) }))).toBe(true);
    const after = exhausted(4);
    after.state.addNode(node('c'));
    expect(isAskedAfter('accepted', after)).toBe(true);
  });
});
