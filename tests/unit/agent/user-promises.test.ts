import { expect, it } from 'vitest';

import { Preemption } from '#agent/session/preemption.ts';
import { Vitals } from '#contract/agent/vitals.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

/** Statements of docs/start/your-machine.md. Change that page together with these tests. */

it('the vitals have no other facts about the user than the manual names', () => {
  const named = 'power metered owner celsius measuredCelsius diskFreeBytes diskRoomBytes gpuUsedBytes gpuCelsius gpuWatts paused limits';
  const ofTheGrid = 'worksOnBattery outsideHours closes suspended environments';
  expect(new Set(Object.keys(Vitals.shape))).toEqual(new Set(`${named} ${ofTheGrid}`.split(' ')));
});

it('a suspended shard keeps its memory for a week, and no longer', async () => {
  const [host, releases] = [virtualHost(1), [] as string[]];
  new Preemption({
    now: () => host.clock.now(),
    after: (ms, run) => host.scheduler.after(ms, run),
    release: (reason) => releases.push(reason),
    suspend() {},
    resume() {},
    checkpointNow() {},
    leavesCheckpoint: false,
    resultTimeoutMs: undefined,
  }).update('wanted');
  await host.advance(7 * 86_400_000 - 1);
  expect(releases).toEqual([]);
  await host.advance(1);
  expect(releases).toHaveLength(1);
});
