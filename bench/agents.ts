import { setTimeout as sleep } from 'node:timers/promises';

import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { type Benchmark, rounded } from './benchmark.ts';
import { type Fleet, startFleet } from './fleet/fleet.ts';
import { usageOf } from './support/process-usage.ts';

/** Lets the coordinator finish the work of the enrolments. */
const SETTLE_MS = 5_000;
const RECONNECT_TIMEOUT_MS = 180_000;

/** The peak memory and the average CPU use of the coordinator's process, without PostgreSQL. */
async function measureIdle({ coordinator }: Grid, seconds: number): Promise<{ megabytes: number; cpuPercent: number }> {
  const before = usageOf([coordinator.pid]);
  const startedAt = performance.now();
  let last = before;
  let megabytes = before.megabytes;
  for (let n = 0; n < seconds; n++) {
    await sleep(1_000);
    last = usageOf([coordinator.pid]);
    megabytes = Math.max(megabytes, last.megabytes);
  }
  return { megabytes, cpuPercent: ((last.cpuSeconds - before.cpuSeconds) / ((performance.now() - startedAt) / 1_000)) * 100 };
}

export const agents: Benchmark = {
  about: '10,000 idle agents over WebSockets: the memory and CPU time of their coordinator, and their return after its restart (Linux)',
  async run({ quick, note }) {
    const count = quick ? 1_000 : 10_000;
    const grid = await startGrid();
    let fleet: Fleet | undefined;
    try {
      const empty = usageOf([grid.coordinator.pid]);
      note(`enrolling ${count} agents`);
      const { status } = (fleet = await startFleet(grid, { count }));
      await sleep(SETTLE_MS);
      note('measuring the idle coordinator');
      const before = status();
      const idle = await measureIdle(grid, quick ? 15 : 60);
      const { disconnects } = status();

      note('killing the coordinator, and starting it again');
      const killedAt = performance.now();
      await grid.coordinator.kill();
      await grid.restartCoordinator();
      const startedAt = performance.now();
      const isBack = (): boolean => status().disconnects >= disconnects + count && status().connected === count;
      await waitUntil('all agents are back', isBack, RECONNECT_TIMEOUT_MS);
      const backAt = performance.now();
      const restarted = usageOf([grid.coordinator.pid]);
      const present = (await grid.client.devices()).filter(({ state }) => state === 'present').length;

      return {
        figures: {
          agents: count,
          emptyMb: rounded(empty.megabytes),
          idleMb: rounded(idle.megabytes),
          idleCpuPercent: rounded(idle.cpuPercent),
          disconnects: disconnects - before.disconnects,
          startSeconds: rounded((startedAt - killedAt) / 1_000),
          allBackSeconds: rounded((backAt - killedAt) / 1_000),
          restartCpuSeconds: rounded(restarted.cpuSeconds),
          restartedMb: rounded(restarted.megabytes),
          presentAfterRestart: present,
        },
        ratios: { idleToEmptyMemory: rounded(idle.megabytes / empty.megabytes) },
        targets: {
          idleMb: { atMost: 500 },
          idleCpuPercent: { atMost: 15 },
          disconnects: { atMost: 0 },
          allBackSeconds: { atMost: 30 },
          restartedMb: { atMost: 500 },
          presentAfterRestart: { atLeast: count },
        },
        absent: {},
      };
    } finally {
      await fleet?.stop();
      await grid.end();
    }
  },
};
