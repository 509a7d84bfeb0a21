import { expect, it } from 'vitest';

import { candidate, job, leasesOf, node, stateOf } from './scene.ts';

/** A machine of two slots. `round` leases what it can, and returns the commands' fields. */
function machine(held = 0) {
  const state = stateOf();
  const one = node('a', { slots: 2 });
  const attempts = Array.from({ length: held }, (_, index) => ({ fence: { epoch: 0, seq: index }, job: 'j', index }));
  state.openJob(job('j'));
  state.addNode(one, attempts);
  function round() {
    const shards = Array.from({ length: 50 }, () => candidate('j'));
    const leases = leasesOf(shards, state.place(shards, { at: 0, random: () => 0 }));
    state.settle(leases);
    return leases.map((lease) => state.held.grant(lease));
  }
  return { state, one, attempts, round };
}

it('queues nothing behind the attempts of an earlier session, which may outnumber the slots', () => {
  const { state, attempts, round } = machine(100);
  state.vacate(attempts.slice(50).map(({ fence }) => fence));
  expect(round()).toEqual([]);
});

it('takes a queue back when other programs have taken the memory', () => {
  const { state, one, round } = machine();
  state.vacate(round().map(({ fence }) => fence));
  const queued = round();
  expect(queued.map(({ slots }) => slots)).toEqual(Array.from({ length: 10 }, () => 2));
  expect(state.ahead.reclaims(0)).toEqual([]);
  one.ledger.main.foreignMiB = one.memoryMiB;
  expect(state.ahead.reclaims(0)).toEqual([{ device: 'a', fences: queued.map(({ fence }) => fence) }]);
});
