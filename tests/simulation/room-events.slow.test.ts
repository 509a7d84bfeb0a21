import { expect, it } from 'vitest';

import { runSeeds } from './run-seeds.ts';

it.each(['grid', 'open', 'bank', 'broken', 'partitions'])('work makes room in the scenario %s', { timeout: 300_000 }, async (world) => {
  const { told, events } = await runSeeds({ worlds: [world], from: 1, to: 50, threads: 1 });
  expect(told).toEqual([]);
  for (const event of ['displacements', 'releases', 'resumptions']) expect(events[event], event).toBeGreaterThan(0);
});
