import { expect } from 'vitest';

import type { World } from './worlds/world.ts';

/** How many seeds of each world a test runs. */
export const SLICE: Readonly<Record<string, number>> = { grid: 60, open: 15, bank: 10, broken: 10, link: 60, cluster: 25, partitions: 12 };

/** Returns the hash of each run. */
export async function playAll(name: string, world: World, from: number, count: number): Promise<string[]> {
  const hashes: string[] = [];
  for (let seed = from; seed < from + count; seed++) {
    const { violations, hash } = await world(seed);
    expect(violations, `npm run simulate -- --world ${name} --seeds ${seed} (hash ${hash})`).toEqual([]);
    hashes.push(hash);
  }
  return hashes;
}
