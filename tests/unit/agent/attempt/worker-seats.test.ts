import { describe, expect, it } from 'vitest';

import { WorkerSeats } from '#agent/attempt/worker-seats.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { MIB } from '#contract/primitives.ts';

function scene() {
  const machine = { slots: 3, cores: 4, memoryMiB: 1000, freeBytes: 0, mayKeep: true };
  const [closed, timers] = [[] as string[], new Set<() => void>()];
  const seats = new WorkerSeats({
    capacity: () => machine,
    freeBytes: () => machine.freeBytes,
    mayKeep: () => machine.mayKeep,
    after: (_ms, run) => (timers.add(run), { cancel: () => void timers.delete(run) }),
  });
  function take(job: string, { cores = 1, memoryMiB = 100, gpu = -1, idleSeconds = 5 } = {}) {
    const gpus = gpu < 0 ? undefined : [{ index: gpu, memoryMiB: 500 }];
    return seats.take({
      job,
      gpus,
      about: { cores, memoryMiB },
      limits: { memoryMiB },
      process: { cores, worker: { idleSeconds } },
    } as AttemptSpec);
  }
  /** Starts an attempt whose driver leaves a worker. */
  function work(...args: Parameters<typeof take>) {
    const seat = take(...args);
    seat.worker ??= { isIdle: true, memoryBytes: 80 * MIB, close: async () => void closed.push(args[0]) };
    return seat;
  }
  return { machine, closed, timers, seats, take, work };
}

describe('an idle worker', () => {
  it('serves no other job, and no attempt on other GPUs', () => {
    const { take, work } = scene();
    const first = work('a', { gpu: 0 });
    first.leave();
    expect([take('b').worker, take('a', { gpu: 1 }).worker].filter(Boolean)).toEqual([]);
  });

  it('is reused, and ends after its idle time', () => {
    const { take, work, timers, closed } = scene();
    const first = work('a');
    first.leave();
    const second = take('a');
    expect([second.worker, timers.size]).toEqual([first.worker, 0]);
    second.leave();
    for (const run of timers) run();
    expect(closed).toEqual(['a']);
  });

  it.each([
    [{}, []],
    [{ cores: 3 }, ['a']],
    [{ memoryMiB: 950 }, ['a', 'b']],
    [{ gpu: 1 }, ['b']],
  ])('gives way, the oldest first, to an attempt that needs %o', (needs, ended) => {
    const { take, work, closed } = scene();
    for (const seat of [work('a'), work('b', { gpu: 1 })]) seat.leave();
    const { vacated } = take('other', needs);
    expect([closed, vacated !== undefined]).toEqual([ended, ended.length > 0]);
  });

  it('gives way if the slots are taken, or other programs use the memory', () => {
    const { take, work, closed, machine } = scene();
    for (const seat of [work('a'), work('b'), work('c')]) seat.leave();
    take('other').leave();
    expect(closed).toEqual(['a']);
    machine.freeBytes = 50 * MIB;
    take('other');
    expect(closed).toEqual(['a', 'b']);
  });

  it('that holds state gives way last, and not for a slot or a core', () => {
    const { take, work, closed } = scene();
    for (const seat of [work('state', { idleSeconds: 86_400 }), work('a'), work('b')]) seat.leave();
    take('first', { cores: 2 });
    expect(closed).toEqual([]);
    take('second');
    take('third').leave();
    expect(closed).toEqual(['a', 'b']);
    take('large', { memoryMiB: 750 });
    expect(closed).toEqual(['a', 'b', 'state']);
  });

  it('ends when the machine is wanted back or its job ends, and a busy one after its shard', () => {
    const { work, closed, machine, seats } = scene();
    const busy = work('a');
    for (const seat of [work('a'), work('b')]) seat.leave();
    seats.end(({ job }) => job === 'a');
    expect(closed).toEqual(['a']);
    busy.leave();
    expect(closed).toEqual(['a', 'a']);
    machine.mayKeep = false;
    seats.review();
    work('c').leave();
    expect(closed).toEqual(['a', 'a', 'b', 'c']);
  });

  it('is left out of the memory that the machine reports as used', () => {
    const { work, seats } = scene();
    work('a', { gpu: 1 }).leave();
    const readings = seats.withoutIdle({ memoryFreeBytes: MIB, gpuUsedBytes: [MIB, 600 * MIB] });
    expect(readings).toEqual({ memoryFreeBytes: 81 * MIB, gpuUsedBytes: [MIB, 100 * MIB] });
  });
});
