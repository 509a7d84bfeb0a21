import { describe, expect, it } from 'vitest';

import { runSeeds, type Tally } from './run-seeds.ts';
import { playAll, SLICE } from './seed-slice.ts';
import { WORLDS } from './worlds/worlds.ts';

/** One thread runs all scenarios, because its start takes longer than they do. */
let inThread: Promise<Tally> | undefined;

describe.each(Object.entries(WORLDS))('the scenario %s', (name, world) => {
  const count = SLICE[name] ?? 50;
  let played: Promise<string[]> | undefined;
  const play = (): Promise<string[]> => (played ??= playAll(name, world, 1, count));

  it(`keeps its invariants with the seeds 1..${count}`, { timeout: 120_000 }, async () => void (await play()));

  it('gives the same run for the same seed, whatever ran before', async () => {
    const [seventh, eighth] = (await play()).slice(6);
    const { hash, steps } = await world(7);
    expect(steps).toBeGreaterThan(10);
    expect(hash).toBe(seventh);
    expect(hash).not.toBe(eighth);
  });

  it('gives the same run in the simulator’s threads, with their fast signatures', async () => {
    const { told } = await (inThread ??= runSeeds({ worlds: Object.keys(WORLDS), from: 7, to: 9, threads: 1, keep: 1 }));
    expect(told.filter((run) => run.world === name).map(({ hash }) => hash)).toEqual((await play()).slice(6, 9));
  });
});
