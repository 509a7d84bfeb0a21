import { describe, expect, it } from 'vitest';

import type { StageHost } from '#actors/model-pool/model-pool.protocol.ts';
import { type Machine, SplitWorld } from '#tests/support/split-world.ts';
import { ASK, THREE, TOKENS, streaming, statementOf, loads } from './split-streams.ts';

describe('a split model', () => {
  it('loads nothing and frees all reservations if one machine refuses its own', () =>
    SplitWorld.run(async (world) => {
      const [a, b, c] = await world.add(THREE);
      const hosts = await world.wait(world.hosts());
      const { pool } = hosts[0] as StageHost;
      // The plan is for a machine that has less memory than the planner believed.
      const stages = hosts.map(({ device }, at) => {
        const [from = 0, to = 0] = [0, 12, 24, 32].slice(at);
        return { device, site: null, from, to, engine: null, ms: 1, memoryBytes: (device === c?.id ? 3 : 2) * 1024 ** 3 };
      });
      await world.wait(pool.startSplit({ plan: { stages, sequences: 1 }, hosts }, ASK));
      await world.host.advance(20);
      expect([a, b, c].map((machine) => machine?.commands.has('loadStage'))).toEqual([false, false, false]);
      await world.expectComplete(await world.stream(5), 5);
    }));

  it('names every stage that took part in the receipt, also a replaced one', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      const parts = chain.map(({ id, stage }) => ({ device: id, ...stage?.layers }));
      const [spare] = await world.add({ spare: {} });
      chain[0]?.kill();
      await world.expectComplete(stream, TOKENS);
      expect(await statementOf(world, stream)).toMatchObject({
        device: chain[2]?.id,
        stages: [...parts, { ...parts[0], device: spare?.id }],
      });
    }));
});

describe.each([
  ['the first stage', 0],
  ['the head', 2],
])('a stream whose machine of %s', (_, at) => {
  it.each<[string, (machine: Machine, world: SplitWorld) => unknown]>([
    ['dies', (machine) => machine.kill()],
    ['goes on battery', (machine) => machine.report({ power: 'battery' })],
    ['is reclaimed by its user', (machine) => machine.report({ owner: 'present' })],
    ['is paused', (machine) => machine.report({ paused: { until: null } })],
    ['is drained', (machine, world) => world.drain(machine)],
  ])('%s continues on a spare, and the other stages keep their weights', (__, disturb) =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      const [spare] = await world.add({ spare: {} });
      await disturb(chain[at] as Machine, world);
      await world.expectComplete(stream, TOKENS);
      expect(await world.chain()).toEqual(chain.with(at, spare as Machine));
      expect(loads(world.machines)).toEqual([1, 1, 1, 1]);
      expect(chain[at]?.stage).toBeUndefined();
    }),
  );
});
