import { describe, expect, it } from 'vitest';

import type { MemoryPool } from '#actors/device/models/memory-pools.ts';
import { ModelMemory } from '#actors/device/models/model-memory.ts';
import { addClaim, type ResourceClaim, newLedger, removeClaim } from '#actors/services/scheduling/machine-ledger.ts';
import { MIB } from '#contract/primitives.ts';

const MACHINE: MemoryPool = { totalBytes: 100, gpu: null, engine: 'processor', overheadBytes: 0 };
const gpu = (at: number, totalBytes: number, engine = 'cuda', overheadBytes = 0): MemoryPool => ({
  gpu: at,
  totalBytes,
  engine,
  overheadBytes,
});

/** The ledger of a machine with 100 bytes, and the requests that it sent. */
function ledger(...gpus: MemoryPool[]) {
  const cards = gpus.map(({ totalBytes }) => ({ name: 'gpu', backend: 'cuda', memoryBytes: totalBytes }) as const);
  const shared = newLedger({ gpus: cards }, { gpuUsedBytes: [] });
  const events: string[] = [];
  const memory = new ModelMemory(
    shared,
    [...gpus, MACHINE],
    {
      load: (model, on) => events.push(on.length === 0 ? `load ${model}` : `load ${model} on ${on.join('+')}`),
      requestEviction: (model) => events.push(`ask ${model}`),
      refuse: (model) => events.push(`refuse ${model}`),
    },
    () => 0,
  );
  const want = (model: string, bytes: number): void => memory.want(model, { bytes, layers: 19 });
  const ready = (model: string, bytes: number): void => {
    want(model, bytes);
    memory.state(model, 'ready', bytes);
  };
  /** Replaces the claims of shards with these bytes of each pool. */
  function jobs(bytes: number[]): void {
    for (const claim of shared.shards) removeClaim(shared, claim);
    addClaim(shared, claimOf(bytes));
    memory.shardsChanged();
  }
  function reading(free: (number | null)[]): void {
    const used = free.map((bytes, at) => (bytes === null ? null : (gpus[at] ?? MACHINE).totalBytes - bytes));
    memory.recordMeasuredUse(used.pop() ?? null, used);
  }
  /** The bytes of each pool that placement cannot give to shards. */
  const reported = () => [...shared.gpus, shared.main].map(({ modelsMiB, foreignMiB }) => (modelsMiB + foreignMiB) * MIB);
  return { shared, memory, want, ready, jobs, reading, reported, taken: () => events.splice(0) };
}

function claimOf(bytes: number[]): ResourceClaim {
  const gpus = bytes.map((part, index) => ({ index, memoryMiB: part / MIB }));
  return { cores: 1, diskMiB: 0, memoryMiB: gpus.pop()?.memoryMiB ?? 0, gpus };
}

describe('the memory ledger', () => {
  it('charges the checkpoints of a model on a GPU to main memory, also after the load', () => {
    const { memory, reported } = ledger(gpu(0, 50));
    memory.want('a', { bytes: 70, mainBytesWith: () => 30 });
    expect(reported()).toEqual([40, 30]);
    memory.state('a', 'ready', 45, [0]);
    expect(reported()).toEqual([45, 30]);
  });

  it('debits an estimate, then the measured size once the model is loaded', () => {
    const { memory, want, taken, reported } = ledger();
    want('a', 60);
    expect([memory.free, reported()]).toEqual([[40], [60]]);
    memory.state('a', 'loading', 70);
    expect(memory.free).toEqual([30]);
    memory.state('a', 'ready', 50);
    expect([memory.free, reported()]).toEqual([[50], [50]]);
    memory.markUnloading('a');
    expect(memory.free).toEqual([50]);
    expect(memory.state('a', 'unloaded', 0)).toBe(true);
    expect(memory.free).toEqual([100]);
    expect(taken()).toEqual(['load a']);
  });

  it('does not load a model that was requested and cancelled again while unloading', () => {
    const { memory, want, ready, taken } = ledger();
    ready('a', 60);
    memory.markUnloading('a');
    want('a', 60);
    taken();
    expect(memory.markUnloading('a')).toBe(true);
    expect(memory.state('a', 'unloaded', 0)).toBe(true);
    expect([taken(), memory.free]).toEqual([[], [100]]);
  });

  it('evicts idle models, least recently used first, and only as many as necessary', () => {
    const { memory, want, ready, taken } = ledger();
    for (const model of ['a', 'b', 'c']) ready(model, 30);
    memory.use('a', 1);
    memory.use('a', -1);
    taken();
    want('d', 30);
    expect(taken()).toEqual(['ask b']);
    memory.markUnloading('b');
    expect(taken()).toEqual([]);
    memory.state('b', 'unloaded', 0);
    expect(taken()).toEqual(['load d']);
  });

  it('frees a GPU as soon as its model is unloaded, without waiting for the next heartbeat', () => {
    const { memory, want, ready, taken, reading } = ledger(gpu(0, 50));
    ready('a', 40);
    reading([10, 100]);
    taken();
    want('b', 45);
    memory.markUnloading('a');
    memory.state('a', 'unloaded', 0);
    expect(taken()).toEqual(['ask a', 'load b on 0']);
    // A model that was never loaded releases nothing.
    memory.markUnloading('b');
    memory.state('b', 'unloaded', 0);
    expect(memory.free).toEqual([50, 100]);
    reading([30, 100]);
    want('c', 20);
    memory.markUnloading('c');
    memory.state('c', 'failed', 0);
    expect(memory.free).toEqual([30, 100]);
  });

  it('does not grow with model names that a device invents', () => {
    const { memory } = ledger();
    for (let n = 0; n < 2_000; n++) memory.state(`made-up-${n}`, 'ready', 0);
    memory.state('one-more', 'ready', 50);
    expect(memory.free).toEqual([100]);
  });

  it('never evicts a busy model, skips one that reports being busy, and refuses if all are', () => {
    const { memory, want, ready, taken } = ledger();
    for (const model of ['a', 'b', 'c']) ready(model, 30);
    memory.use('a', 1);
    taken();
    want('d', 30);
    memory.evictionRefused('b');
    expect(taken()).toEqual(['ask b', 'ask c']);
    memory.evictionRefused('c');
    expect(taken()).toEqual(['refuse d']);
    want('e', 101);
    expect(taken()).toEqual(['refuse e']);
  });

  it('evicts nothing if that would not free enough memory', () => {
    const { memory, want, ready, taken } = ledger();
    for (const model of ['a', 'b']) ready(model, 40);
    memory.use('a', 1);
    taken();
    want('c', 70);
    expect(taken()).toEqual(['refuse c']);
  });

  it('accounts for job reservations and for other programs', () => {
    const { want, taken, jobs, reading } = ledger();
    jobs([50]);
    want('a', 60);
    expect(taken()).toEqual(['refuse a']);
    jobs([0]);
    reading([55]);
    want('a', 60);
    want('b', 50);
    want('c', 10);
    expect(taken()).toEqual(['refuse a', 'load b', 'refuse c']);
    reading([null]);
    want('c', 10);
    expect(taken()).toEqual(['load c']);
  });

  it('reloads a model that is gone, and does not report its end', () => {
    const { memory, want, ready, taken } = ledger();
    ready('a', 60);
    memory.markUnloading('a');
    want('a', 60);
    expect(taken()).toEqual(['load a']);
    expect(memory.state('a', 'unloaded', 0)).toBe(false);
    expect(taken()).toEqual(['load a']);
  });
});

describe('the ledger of a machine with GPUs', () => {
  it('assigns a model to the smallest sufficient GPU, and releases what it does not need', () => {
    const { memory, want, taken, reported } = ledger(gpu(0, 80), gpu(1, 40));
    want('a', 30);
    want('b', 30);
    expect(memory.free).toEqual([50, 10, 100]);
    memory.state('a', 'ready', 20, [1]);
    expect(memory.free).toEqual([50, 20, 100]);
    expect([memory.onGpu(0), memory.onGpu(1), reported()]).toEqual([30, 20, [30, 20, 0]]);
    expect(taken()).toEqual(['load a on 1', 'load b on 0']);
  });

  it('splits a model 1.6 times the size of any GPU over two, each debited for its layers', () => {
    const { memory, want, taken } = ledger(gpu(0, 100), gpu(1, 100), gpu(2, 60));
    want('large', 160);
    expect(memory.free).toEqual([20, 20, 60, 100]);
    memory.state('large', 'ready', 140, [0, 1]);
    expect(memory.free).toEqual([30, 30, 60, 100]);
    expect(taken()).toEqual(['load large on 0+1']);
  });

  it('leaves a margin in a split, since the engine may find more free memory than the ledger', () => {
    const { want, taken, jobs } = ledger(gpu(0, 110), gpu(1, 100));
    // With 106 bytes actually free, the engine would put 11 of 20 layers there, which take 109.
    jobs([10, 0, 0]);
    want('tight', 198);
    want('loose', 160);
    expect(taken()).toEqual(['refuse tight', 'load loose on 0+1']);
  });

  it('loads nothing beside a split model, whose parts depend on free memory', () => {
    const { memory, want, taken } = ledger(gpu(0, 100), gpu(1, 100));
    want('a', 30);
    want('large', 150);
    want('b', 10);
    expect(taken()).toEqual(['load a on 0']);
    memory.state('a', 'ready', 30);
    expect(taken()).toEqual(['load large on 0+1']);
    memory.state('large', 'ready', 150);
    expect(taken()).toEqual(['load b on 1']);
  });

  it('falls back to the CPU if no GPU has enough memory even after evicting idle models', () => {
    const { memory, want, ready, taken } = ledger(gpu(0, 50));
    want('larger than the GPU', 60);
    ready('idle', 40);
    expect(taken()).toEqual(['load larger than the GPU', 'load idle on 0']);
    want('next', 30);
    expect(taken()).toEqual(['ask idle']);
    memory.evictionRefused('idle');
    expect(taken()).toEqual(['load next']);
  });

  it('lets a request wait for its turn on the GPU, and use the CPU only if there will be none', () => {
    const { memory, ready, taken } = ledger(gpu(0, 50));
    ready('busy', 40);
    memory.use('busy', 1);
    memory.want('next', { bytes: 30, claimant: 'request', waits: true });
    expect(taken()).toEqual(['load busy on 0']);
    memory.setEvictionTerms('busy', { givesWayTo: [], fixed: 'kept loaded' });
    expect(taken()).toEqual(['load next']);
  });

  it('never splits a model over GPUs of different engines', () => {
    const { want, taken } = ledger(gpu(0, 80), gpu(1, 80, 'vulkan'));
    want('a', 90);
    want('b', 90);
    expect(taken()).toEqual(['load a', 'refuse b']);
  });

  it('reserves the driver’s overhead for each process', () => {
    const { memory, want, taken, reading } = ledger(gpu(0, 100, 'cuda', 10));
    want('a', 45);
    expect(memory.free).toEqual([35, 100]);
    want('b', 36);
    want('c', 35);
    memory.state('c', 'ready', 35);
    reading([5, null]);
    expect([memory.free, memory.onGpu(0)]).toEqual([[0, 64], 100]);
    want('d', 90);
    expect(taken()).toEqual(['load a on 0', 'load b', 'load c on 0', 'refuse d']);
  });

  it('evicts only models whose memory is needed', () => {
    const { want, ready, taken } = ledger(gpu(0, 100), gpu(1, 50));
    ready('small', 45);
    ready('large', 90);
    taken();
    want('next', 80);
    expect(taken()).toEqual(['ask large']);
  });

  it('debits a model from an earlier session to the GPU that holds it', () => {
    const { memory, want, taken, reading } = ledger(gpu(0, 50), gpu(1, 50));
    memory.state('resident', 'ready', 45, [1]);
    reading([50, 3, null]);
    expect(memory.free).toEqual([50, 3, 100]);
    want('resident', 45);
    want('other', 45);
    want('third', 40);
    expect(taken()).toEqual(['load resident on 1', 'load other on 0', 'ask resident']);
  });
});

it('loads a model only if it fits the machine’s memory limit beside the jobs', () => {
  const { memory, want, taken, jobs } = ledger();
  memory.limit(50);
  jobs([20]);
  want('large', 31);
  want('small', 30);
  memory.limit(Infinity);
  want('large', 31);
  expect(taken()).toEqual(['refuse large', 'load small', 'load large']);
});

describe('the ledger that shards and models share', () => {
  it('keeps a load from the memory of a shard before any notification', () => {
    const { shared, want, taken } = ledger();
    addClaim(shared, claimOf([50]));
    want('a', 60);
    expect(taken()).toEqual(['refuse a']);
  });

  it('says which amounts a waiting request needs, until its load starts or is cancelled', () => {
    const { shared, memory, jobs, taken } = ledger();
    jobs([90]);
    memory.want('a', { bytes: 30, claimant: 'batch', waits: true });
    expect(shared.awaited).toBeUndefined();
    memory.want('a', { bytes: 30, claimant: 'request', waits: true });
    expect([19, 20].map((bytes) => shared.awaited?.fitsWithout([claimOf([bytes])]))).toEqual([false, true]);
    jobs([70]);
    expect([taken(), shared.awaited]).toEqual([['load a'], undefined]);
    memory.want('b', { bytes: 50, claimant: 'request', waits: true });
    expect(shared.awaited).toBeDefined();
    memory.markUnloading('b');
    expect(shared.awaited).toBeUndefined();
  });

  it('does not count the GPU memory of a shard that has just ended as that of other programs', () => {
    const { jobs, reading, reported } = ledger(gpu(0, 50));
    jobs([50, 0]);
    reading([10, null]);
    jobs([0, 0]);
    reading([10, null]);
    expect(reported()).toEqual([0, 0]);
  });
});
