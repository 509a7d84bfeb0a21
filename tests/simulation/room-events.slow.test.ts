import { expect, it } from 'vitest';

import { runSeeds } from './run-seeds.ts';

const BATCH = 50;
const MAX_SEEDS = 300;

// With partitions, about one seed in twenty has a release, and a change of the source changes which ones do.
it.each(['grid', 'open', 'bank', 'broken', 'partitions'])('work makes room in the scenario %s', { timeout: 300_000 }, async (world) => {
  let missing = ['displacements', 'releases', 'resumptions'];
  for (let from = 1; missing.length > 0 && from <= MAX_SEEDS; from += BATCH) {
    const { told, events } = await runSeeds({ worlds: [world], from, to: from + BATCH - 1, threads: 1 });
    expect(told).toEqual([]);
    missing = missing.filter((event) => (events[event] ?? 0) === 0);
  }
  expect(missing).toEqual([]);
});

it.each([
  ['a command that queued ones have overtaken waits for a slot', 'open', 1587],
  ['an attempt resumes although a colleague holds the quota on another coordinator', 'broken', 1631],
])('%s', async (_what, world, seed) => {
  expect((await runSeeds({ worlds: [world], from: seed, to: seed, threads: 1 })).told).toEqual([]);
});
