import { describe, expect, it } from 'vitest';

import { type GenerationOutcome, RunningGenerations } from '#agent/inference/running-generations.ts';

const counts = { promptTokens: 3, completionTokens: 5 };

function setUp() {
  const state = new RunningGenerations();
  const seen: unknown[][] = [];
  const outcomes: GenerationOutcome[] = [];
  state.add('a', { tokens: (...batch) => seen.push(batch), ended: (outcome) => outcomes.push(outcome) });
  return { state, seen, outcomes };
}

describe('the registry of running generations', () => {
  it('forwards tokens in order and detects a gap', () => {
    const { state, seen } = setUp();
    expect(state.tokens('a', { from: 0, ids: [1, 2], text: 'x' })).toBe(true);
    expect(state.tokens('a', { from: 2, ids: [3], text: 'y' })).toBe(true);
    expect(state.tokens('a', { from: 5, ids: [9], text: 'z' })).toBe(false);
    expect(seen).toEqual([[0, [1, 2], "x", undefined], [2, [3], "y", undefined]]); // prettier-ignore
  });

  it('ends each of them once and ignores later messages', () => {
    const { state, seen, outcomes } = setUp();
    state.end('a', { outcome: 'stop', ...counts }, false);
    state.end('a', { outcome: 'length', ...counts }, false);
    state.failAll('HOST_LOST', 'gone');
    expect(state.tokens('a', { from: 0, ids: [1], text: 'x' })).toBe(true);
    expect(outcomes).toEqual([{ outcome: 'stop', ...counts, retryable: false }]);
    expect(seen).toEqual([]);
    expect(state.size).toBe(0);
  });

  it('reports which failures are retryable', () => {
    for (const [code, retryable] of [
      ['HOST_LOST', true],
      ['BUSY', true],
      ['ENGINE', true],
      ['CONTEXT_LENGTH', false],
      ['PROMPT', false],
    ] as const) {
      const { state, outcomes } = setUp();
      state.end('a', { outcome: 'failed', code, reason: 'r', ...counts }, false);
      expect(outcomes).toEqual([{ outcome: 'failed', code, reason: 'r', ...counts, retryable }]);
    }
  });

  it('counts what had arrived when the host was lost', () => {
    const { state, outcomes } = setUp();
    state.tokens('a', { from: 0, ids: [1, 2, 3], text: 'x' });
    state.failAll('HOST_LOST', 'gone');
    expect(outcomes).toEqual([
      { outcome: 'failed', code: 'HOST_LOST', reason: 'gone', promptTokens: 0, completionTokens: 3, retryable: true },
    ]);
  });

  it('distinguishes a cancellation by the consumer from one by an unload', () => {
    const unloaded = setUp();
    unloaded.state.end('a', { outcome: 'cancelled', ...counts }, true);
    expect(unloaded.outcomes[0]).toMatchObject({ outcome: 'failed', code: 'UNLOADED', retryable: true });
    const cancelled = setUp();
    cancelled.state.cancel('a');
    cancelled.state.end('a', { outcome: 'cancelled', ...counts }, true);
    expect(cancelled.outcomes[0]).toEqual({ outcome: 'cancelled', ...counts, retryable: false });
  });
});
