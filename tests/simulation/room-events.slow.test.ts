import { expect, it } from 'vitest';

import { runSeeds } from './run-seeds.ts';

it.each(['grid', 'open', 'bank', 'broken', 'partitions'])('work makes room in the scenario %s', { timeout: 300_000 }, async (world) => {
  const { told, events } = await runSeeds({ worlds: [world], from: 1, to: 50, threads: 1 });
  expect(told).toEqual([]);
  for (const event of ['displacements', 'releases', 'resumptions']) expect(events[event], event).toBeGreaterThan(0);
});

it.each([
  ['a command that queued ones have overtaken waits for a slot', 'open', 1587],
  ['an attempt resumes although a colleague holds the quota on another coordinator', 'broken', 1631],
])('%s', async (_what, world, seed) => {
  expect((await runSeeds({ worlds: [world], from: seed, to: seed, threads: 1 })).told).toEqual([]);
});
