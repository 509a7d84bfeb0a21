import { describe, expect, it } from 'vitest';

import type { AttemptOutcome } from '#actors/placement/placement.protocol.ts';
import type { PlacementBook } from '#actors/placement/placement.state.ts';
import type { Fence } from '#contract/primitives.ts';

import { bookOf, candidate, job, leasesOf, node } from './scene.ts';

const NOW = { at: 0, random: () => 0 };

describe('a job of which a claim found nothing left', () => {
  /** Two of its attempts run on `a`. Then a claim finds nothing, with `before` and `during` it. */
  function exhausted(slots: number, around: Partial<Record<'before' | 'during', (book: PlacementBook, fence: Fence) => void>> = {}) {
    const book = bookOf(node('a', { slots }), node('b'));
    book.openJob(job('j'));
    const shards = [candidate('j', 1, ['b']), candidate('j', 1, ['b'])];
    const leases = leasesOf(shards, book.place(shards, NOW));
    book.settle(leases);
    const { fence } = leases[0] ?? expect.unreachable();
    around.before?.(book, fence);
    const draws = book.draws(100, 0);
    around.during?.(book, fence);
    book.settle([], draws);
    expect([draws.length, book.draws(100, 0)]).toEqual([1, []]);
    return { book, fence };
  }

  function isAskedAfter(outcome: AttemptOutcome, { book, fence }: ReturnType<typeof exhausted>): boolean {
    book.vacate([fence]);
    book.release(fence, { outcome, at: 0 });
    return book.draws(100, 0).length > 0;
  }

  it('is not asked again for a vote that was accepted, but for an attempt that ended otherwise', () => {
    expect(isAskedAfter('accepted', exhausted(4))).toBe(false);
    expect(isAskedAfter('none', exhausted(4))).toBe(true);
  });

  it.each(['before', 'during'] as const)('is asked again when a vote came %s that claim: it passes by shards that are held', (when) => {
    expect(isAskedAfter('accepted', exhausted(4, { [when]: (book: PlacementBook, fence: Fence) => book.vacate([fence]) }))).toBe(true);
  });

  it('is asked again when a machine was full: a shard may have waited for just that one', () => {
    expect(isAskedAfter('accepted', exhausted(2))).toBe(true);
  });

  it('is asked again when that claim was not the only one', () => {
    expect(isAskedAfter('accepted', exhausted(4, { during: (book) => book.doubt() }))).toBe(true);
  });

  it('is asked again when a machine came during that claim, or after it', () => {
    expect(isAskedAfter('accepted', exhausted(4, { during: (book) => book.addNode(node('c')) }))).toBe(true);
    const after = exhausted(4);
    after.book.addNode(node('c'));
    expect(isAskedAfter('accepted', after)).toBe(true);
  });
});
