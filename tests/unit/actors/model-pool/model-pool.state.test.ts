import { describe, expect, it } from 'vitest';

import { bestCandidate, bestFor, loadable, RETRY_MS, type Replica } from '#actors/model-pool/model-pool.state.ts';
import { WarmPrompts } from '#actors/model-pool/warm-prompts.ts';

function replica(device: string, change: Partial<Replica>): Replica {
  return {
    device,
    state: 'ready',
    memoryBytes: 0,
    engine: null,
    active: 0,
    failedAt: 0,
    retryMs: RETRY_MS,
    capacity: 8,
    draining: false,
    avoided: false,
    retiring: false,
    reason: '',
    ...change,
  };
}

const warm = (device: string, change: Partial<Replica>, ...prompts: number[][]) => {
  const known = new WarmPrompts(2);
  for (const prompt of prompts) known.used(prompt);
  return { ...replica(device, change), warm: known };
};
const blocks = (length: number, from = 0): number[] => Array.from({ length }, (_, i) => from + i);

describe('choosing a replica', () => {
  it('prefers the one that has cached the prompt prefix, unless it is overloaded', () => {
    const knows = (active: number) => [warm('a', {}), warm('b', { active, capacity: 16 }, blocks(20))];
    const chosen = [0, 9, 11, 12].map((active) => bestFor(blocks(24), knows(active), [])?.device);
    expect(chosen).toEqual(['b', 'b', 'a', 'a']);
  });

  it('does not evict a cached chat while sequences are empty', () => {
    const instructions = blocks(5);
    const full = warm('a', {}, [...instructions, ...blocks(20, 100)], [...instructions, ...blocks(20, 200)]);
    const other = [...instructions, ...blocks(4, 300)];
    expect(bestFor(other, [full, warm('b', {}, blocks(9, 900))], [])?.device).toBe('b');
    expect(bestFor([...instructions, ...blocks(24, 200)], [full, warm('b', {})], [])?.device).toBe('a');
  });

  it('takes the ready replica with the fewest generations, and the lower id on a tie', () => {
    const replicas = [warm('c', { active: 1 }), warm('b', {}), warm('a', {}), warm('0', { state: 'loading' })];
    expect(bestFor([], replicas, [])?.device).toBe('a');
    expect(bestFor([], replicas, ['a'])?.device).toBe('b');
    expect(bestFor([], [warm('a', { state: 'failed' }), warm('b', { active: 8 }), warm('c', { draining: true })], [])).toBeUndefined();
    // A machine on battery serves only if no other can.
    expect(bestFor([], [warm('a', { avoided: true }), warm('b', { active: 3 })], [])?.device).toBe('b');
    expect(bestFor([], [warm('a', { avoided: true }), warm('b', { active: 8 })], [])?.device).toBe('a');
  });

  it('prefers a GPU to a CPU until the GPU’s queue is long', () => {
    const busy = (active: number) => [warm('a', {}), warm('b', { engine: 'cuda', active, capacity: 16 })];
    expect([0, 7, 9].map((active) => bestFor([], busy(active), [])?.device)).toEqual(['b', 'b', 'a']);
  });

  it('prefers a machine whose GPUs hold the model, then one whose memory does, and among those the largest', () => {
    const free = { draining: false, avoided: false };
    const laptop = { device: 'a', memoryBytes: 32, gpuBytes: 4, ...free };
    const server = { device: 'b', memoryBytes: 64, gpuBytes: 0, ...free };
    const workstation = { device: 'c', memoryBytes: 16, gpuBytes: 24, ...free };
    const chosen = [3, 20, 30, 60, 70].map((needs) => bestCandidate([laptop, server, workstation], needs)?.device);
    expect(chosen).toEqual(['c', 'c', 'b', 'b', undefined]);
    const offered = ['a', 'b'].map((device) => replica(device, { state: 'offered' }));
    expect(loadable(offered, 0, (device) => device === 'b')?.device).toBe('b');
    // A machine that is being reclaimed comes last, and a drained one is never chosen.
    expect(bestCandidate([laptop, { ...workstation, avoided: true }], 20)?.device).toBe('a');
    expect(
      bestCandidate(
        [
          { ...server, draining: true },
          { ...workstation, avoided: true },
        ],
        20,
      )?.device,
    ).toBe('c');
    expect(bestCandidate([{ ...server, draining: true }], 20)).toBeUndefined();
    expect(loadable([replica('a', { state: 'offered', avoided: true }), replica('b', { state: 'offered' })], 0)?.device).toBe('b');
  });

  it('loads on an untried machine, and on a failed one only after a delay', () => {
    const failed = replica('a', { state: 'failed', failedAt: 1_000 });
    expect(loadable([failed], 1_000 + RETRY_MS - 1)).toBeUndefined();
    expect(loadable([failed], 1_000 + RETRY_MS)?.device).toBe('a');
    expect(loadable([failed, replica('b', { state: 'offered' })], 1_001)?.device).toBe('b');
  });
});
