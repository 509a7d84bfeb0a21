import { describe, expect, it } from 'vitest';

import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { virtualProcess } from '#tests/support/virtual-process.ts';

describe('a process whose clock drifts', () => {
  it.each([0.05, -0.05, 0.001, 0])('has its timers by its own clock, never early (%s)', async (drift) => {
    const world = virtualHost(1);
    const { host } = virtualProcess(world, 'one', drift);
    const [mine, all] = [host.clock.now(), world.clock.now()];
    const early: number[] = [];
    for (let ms = 0; ms < 2_000; ms += 7.25) {
      const due = host.clock.now() + ms;
      host.scheduler.after(ms, () => void (host.clock.now() < due && early.push(ms)));
    }
    await world.advance(10_000);
    expect(early).toEqual([]);
    expect(world.pendingTimers).toBe(0);
    expect((host.clock.now() - mine) / (world.clock.now() - all)).toBeCloseTo(1 + drift, 3);
  });
});
