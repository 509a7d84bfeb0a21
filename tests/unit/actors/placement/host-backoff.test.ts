import { describe, expect, it } from 'vitest';

import type { PlaceableJob } from '#actors/placement/job-order.ts';
import { PlacementState } from '#actors/placement/placement.state.ts';

import { job, node } from './scene.ts';

function stateOf(...jobs: PlaceableJob[]): PlacementState {
  const state = new PlacementState();
  state.addNode(node('a', { slots: 16 }));
  for (const one of jobs) state.openJob(one);
  return state;
}

const withArgs = (id: string, ...args: string[]): PlaceableJob => job(id, { args });

/** Fails the given number of times, each as early as allowed. Returns when it may run again. */
function failAgain(state: PlacementState, of: PlaceableJob, times: number, from = 0): number {
  let at = from;
  for (let n = 0; n < times; n++) {
    state.reputations.ended('a', of, { outcome: 'failed', at });
    at = Math.max(at, state.reputations.backoff.until('a', { job: of.job, app: of.demand.app }));
  }
  return at;
}

describe('a machine that keeps failing', () => {
  it('backs off from the job, doubling from the third failure up to five minutes, until a success', () => {
    const one = job('j');
    const state = stateOf(one);
    const blocked = (at: number): unknown => state.blocks(one, at)[0];
    expect(failAgain(state, one, 2)).toBe(0);
    expect(blocked(0)).toBeNull();
    failAgain(state, one, 1);
    expect([blocked(999), blocked(1_000)]).toEqual(['backoff', null]);
    const until = failAgain(state, one, 30, 1_000);
    expect([blocked(until - 300_000), blocked(until - 1), blocked(until)]).toEqual(['backoff', 'backoff', null]);
    expect(failAgain(state, one, 1, until)).toBe(until + 300_000);
    state.reputations.ended('a', one, { outcome: 'accepted', at: until });
    expect(blocked(until)).toBeNull();
  });

  it('at one job still gets other jobs of the same module', () => {
    const [wrong, again, right] = [withArgs('wrong', 'bogus'), withArgs('again', 'bogus'), withArgs('right')];
    const state = stateOf(wrong, again, right);
    for (const one of [wrong, again, wrong, again]) failAgain(state, one, 10);
    expect(state.blocks(right, 0)).toEqual([null]);
  });

  it('at several different jobs backs off from the module for at most a minute', () => {
    const jobs = ['1', '2', '3'].map((arg) => withArgs(arg, arg));
    const right = withArgs('right');
    const state = stateOf(...jobs, right);
    for (const one of jobs) state.reputations.ended('a', one, { outcome: 'failed', at: 0 });
    expect([state.blocks(right, 999)[0], state.blocks(right, 1_000)[0]]).toEqual(['backoff', null]);
    expect(state.blocks(job('other', {}, { demand: { ...right.demand, app: 'another' } }), 0)).toEqual([null]);
    let at = 1_000;
    for (let n = 0; n < 30; n++) {
      const next = withArgs(`next ${n}`);
      state.reputations.ended('a', next, { outcome: 'failed', at });
      at = state.reputations.backoff.until('a', { job: 'right', app: right.demand.app });
    }
    expect([state.blocks(right, at - 60_000)[0], state.blocks(right, at - 60_001)[0], state.blocks(right, at)[0]]).toEqual([
      'backoff',
      'backoff',
      null,
    ]);
    expect(failAgain(state, right, 1, at)).toBe(at + 60_000);
    state.reputations.ended('a', right, { outcome: 'accepted', at });
    expect(state.blocks(right, at)).toEqual([null]);
  });

  it('backs off as for one failure when all its slots fail at once', () => {
    const one = job('j');
    const state = stateOf(one);
    const until = (): number => state.reputations.backoff.until('a', { job: 'j', app: one.demand.app });
    for (let slot = 0; slot < 16; slot++) state.reputations.ended('a', one, { outcome: 'failed', at: 0 });
    expect(until()).toBe(1_000);
    for (let slot = 0; slot < 16; slot++) state.reputations.ended('a', one, { outcome: 'failed', at: 1_000 });
    expect(until()).toBe(3_000);
  });

  it('through a grid fault gets other jobs until three fail, then backs off from the module for at most a minute', () => {
    // The jobs are identical: a machine that cannot reach the store fails them all.
    const jobs = ['1', '2', '3'].map((id) => withArgs(id, 'same'));
    const right = withArgs('right');
    const state = stateOf(...jobs, right);
    const blocked = jobs.map((one) => {
      for (let n = 0; n < 3; n++) state.reputations.ended('a', one, { outcome: 'unserved', at: 0 });
      return [state.blocks(one, 0)[0], state.blocks(right, 0)[0]];
    });
    expect(blocked).toEqual([
      ['backoff', null],
      ['backoff', null],
      ['backoff', 'backoff'],
    ]);
    const until = (): number => state.reputations.backoff.until('a', { job: 'right', app: right.demand.app });
    for (let n = 0; n < 30; n++) {
      const at = until();
      state.reputations.ended('a', withArgs(`next ${n}`, 'same'), { outcome: 'unserved', at });
      expect(until() - at).toBeLessThanOrEqual(60_000);
    }
  });

  it('shows its backoffs until it is pardoned', () => {
    const one = job('j');
    const state = stateOf(one);
    const { app } = one.demand;
    const until = failAgain(state, one, 3);
    expect(state.reputations.backoff.pauses('a', until - 1)).toEqual([{ app, job: 'j', until }]);
    expect([...state.reputations.backoff.pauses('a', until), ...state.reputations.backoff.pauses('b', 0)]).toEqual([]);
    state.reputations.backoff.pardon('a', app);
    expect(state.blocks(one, 0)).toEqual([null]);
  });
});
