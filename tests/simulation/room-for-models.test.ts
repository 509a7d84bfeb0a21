import { describe, expect, it } from 'vitest';

import { type MachineOptions, SplitWorld } from '#tests/support/split-world.ts';

const statesIn = ({ machines }: SplitWorld): string[] => machines.flatMap(({ programs }) => programs.map(({ state }) => state));

/** Room for a third of the split model beside a suspended shard. */
const THIRD = { gib: 2.23, slots: 1 };

/** Fills the machines' memory with shards that claim 2 GiB each, and use 16 MiB. */
async function fill(world: SplitWorld, machines: Record<string, MachineOptions>, shards: number): Promise<string[]> {
  if (Object.values(machines).some(({ at }) => at === 'two')) await world.startCoordinator('two');
  await world.add(machines);
  await world.submit(shards + 2);
  await world.host.advance(15_000);
  const running = Array.from({ length: shards }, () => 'running');
  expect(statesIn(world)).toEqual(running);
  return running;
}

describe('while sleeping shards with default limits hold all memory', () => {
  it.each([
    ['whole', 'a', { m: { gib: 8, slots: 4, offers: ['a'] } }, 4, 1],
    ['split', 'large', { m: THIRD, n: THIRD, o: { ...THIRD, at: 'two' } }, 3, 3],
  ])('a %s model answers within a minute, and the shards resume afterwards', (_, model, machines, shards, displaced) =>
    SplitWorld.run(async (world) => {
      const running = await fill(world, machines, shards);
      const stream = await world.stream(5, { model });
      await world.until(() => stream.end !== undefined, 60_000);
      await world.expectComplete(stream, 5);
      await world.host.advance(20_000);
      expect(statesIn(world).filter((state) => state === 'suspended')).toHaveLength(displaced);
      await world.host.advance(30_000);
      expect(statesIn(world)).toEqual(running);
    }),
  );

  it('a restart of placement leaves neither their claims behind nor a shard suspended', () =>
    SplitWorld.run(async (world) => {
      const running = await fill(world, { m: { gib: 8, slots: 4, offers: ['a'] } }, 4);
      await world.crashPlacement();
      await world.host.advance(5_000);
      await world.expectComplete(await world.stream(5, { model: 'a' }), 5);
      expect(statesIn(world)).toContain('suspended');
      await world.crashPlacement();
      await world.host.advance(60_000);
      expect(statesIn(world)).toEqual(running);
    }));

  it('a batch suspends none of them', () =>
    SplitWorld.run(async (world) => {
      const running = await fill(world, { m: { slots: 1, offers: ['a'] } }, 1);
      const stream = await world.stream(5, { model: 'a', priority: -1 });
      await world.host.advance(45_000);
      expect([stream.end, statesIn(world)]).toEqual([undefined, running]);
    }));
});
