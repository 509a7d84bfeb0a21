import { expect, it } from 'vitest';

import { type Machine, SplitWorld } from '#tests/support/split-world.ts';

/** The model needs three machines. Those outside the pool are larger, so a planner that ignored pools would choose them. */
async function machinesOf(world: SplitWorld, members: number): Promise<{ inside: Machine[]; outside: Machine[] }> {
  await world.startCoordinator('two');
  const inside = await world.add(Object.fromEntries(Array.from({ length: members }, (_, n) => [`in${n}`, { at: n % 2 ? 'two' : 'one' }])));
  const outside = await world.add({ out0: { gib: 2.4 }, out1: { gib: 2.4, at: 'two' }, out2: { gib: 2.4 } });
  await world.host.advance(2_000);
  await world.changePools(async (pools) => {
    await pools.create('finance', ['finance']);
    await pools.add(
      'finance',
      inside.map(({ id }) => id),
    );
    await pools.changeTenant('finance', { pools: ['finance'] });
  });
  return { inside, outside };
}

const hadData = ({ frames, commands }: Machine): boolean => frames > 0 || commands.has('generate') || commands.has('compute');

it.each([0, 2])('moves a completion within its pool when the machine of stage %i leaves the pool', (stage) =>
  SplitWorld.run(async (world) => {
    const { outside } = await machinesOf(world, 4);
    const stream = await world.stream(200, { tenant: 'finance' });
    await world.until(() => stream.text.length > 20);
    const leaver = (await world.chain())[stage] ?? expect.unreachable();
    await world.changePools((pools) => pools.remove('finance', [leaver.id]));
    await world.host.advance(100);
    const { frames } = leaver;
    await world.expectComplete(stream, 200);
    expect([leaver.frames, outside.filter(hadData).length]).toEqual([frames, 0]);
  }),
);

it('gives a tenant neither the loaded replica of others nor their machines for an audit', () =>
  SplitWorld.run(async (world) => {
    const { inside, outside } = await machinesOf(world, 3);
    await world.expectComplete(await world.stream(5, { tenant: 'sales' }), 5);
    expect(inside.filter(hadData)).toHaveLength(0);
    const before = outside.map(({ frames }) => frames);
    await world.expectComplete(await world.stream(5, { tenant: 'finance' }), 5);
    const audited = await world.stream(5, { tenant: 'finance', quorum: 2 });
    await world.until(() => audited.end !== undefined, 60_000);
    expect(audited.end).toMatchObject({ message: expect.stringContaining('1 of 2 devices agree') });
    expect(outside.map(({ frames }) => frames)).toEqual(before);
  }));

it('borrows no machine for a pool that is too small, and names the pool', () =>
  SplitWorld.run(async (world) => {
    const { outside } = await machinesOf(world, 2);
    const stream = await world.stream(5, { tenant: 'finance' });
    await world.until(() => stream.end !== undefined);
    expect(stream.end).toMatchObject({ code: 'UNREACHABLE', message: expect.stringContaining('by the devices in the pool finance') });
    expect(outside.filter(hadData)).toHaveLength(0);
  }));
