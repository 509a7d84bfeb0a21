import { expect, it } from 'vitest';

import type { LinkFailure, NodeRow } from '#runtime/cluster/cluster-store.ts';
import { ReachTracker } from '#runtime/cluster/reach-tracker.ts';

const PEER: NodeRow = { id: 'b', incarnation: 1, address: 'b', host: 'b', publicKey: '', weight: 1, status: 'up', renewal: '' };

/** Returns a function that keeps the link in one state for a while, and returns what is recorded then. */
function link() {
  const tracker = new ReachTracker();
  let [now, renewal] = [0, '0'];
  return (failure: LinkFailure | null, forMs: number, { renews = true, incarnation = 1 } = {}): LinkFailure | null | undefined => {
    const since = now;
    for (; ; now += 250) {
      if (renews && now % 2_000 === 0) renewal = String(now);
      const [recorded] = tracker.update([{ ...PEER, renewal, incarnation }], () => ({ failure, since }), now);
      if (now >= since + forMs) return recorded?.failure;
    }
  };
}

it('records a link once it works or has stayed down, and no short outage', () => {
  const hold = link();
  expect([hold('name', 1_000), hold(null, 250), hold('connection', 3_000), hold(null, 250)]).toEqual([undefined, null, null, null]);
  expect(hold('certificate', 4_000)).toBe('certificate');
});

it('records no failure of a peer that does not renew its lease', () => {
  const hold = link();
  expect([hold(null, 250), hold('connection', 60_000, { renews: false })]).toEqual([null, null]);
});

it('waits twice as long after each failure before it trusts the link again', () => {
  const hold = link();
  for (const waitMs of [5_000, 10_000, 20_000]) {
    expect([hold('connection', 4_000), hold(null, waitMs - 250)]).toEqual(['connection', 'connection']);
    expect([hold('connection', 250), hold(null, waitMs)]).toEqual(['connection', null]);
  }
});

it('checks the link again for a new incarnation', () => {
  const hold = link();
  expect([hold(null, 250), hold('connection', 250, { incarnation: 2 })]).toEqual([null, undefined]);
});
