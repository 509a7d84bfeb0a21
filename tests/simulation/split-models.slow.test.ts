import { describe, expect, it } from 'vitest';

import { LIMITS } from '#actors/generation/generation-work.ts';
import type { StageHost } from '#actors/model-pool/model-pool.protocol.ts';
import { type Machine, SplitWorld } from '#tests/support/split-world.ts';
import { ASK, THREE, TOKENS, TRUSTED, streaming, failureOf, loads } from './split-streams.ts';

describe('placing a split model', () => {
  it('does not split a model that one machine holds, even on another coordinator', () =>
    SplitWorld.run(async (world) => {
      await world.startCoordinator('two');
      const machines = await world.add({ ...THREE, big: { gib: 16, at: 'two' } });
      await world.host.advance(3_000);
      await world.stream(5);
      await world.host.advance(3_000);
      expect(machines.map(({ downloads }) => downloads)).toEqual([[], [], [], ['whole']]);
    }));

  it('splits a model that fits one machine over as many as a load asks for, and again over fewer', () =>
    SplitWorld.run(async (world) => {
      const machines = await world.add({ a: { gib: 16 }, b: { gib: 16 }, c: { gib: 16 } });
      for (const split of [3, 2]) {
        await world.configure({ split });
        await world.expectComplete(await world.stream(5), 5);
        expect(machines.filter(({ stage }) => stage !== undefined)).toHaveLength(split);
      }
    }));

  it('sends no stage to an agent that runs none, and explains that too few machines remain', () =>
    SplitWorld.run(async (world) => {
      const [, , old] = await world.add({ a: {}, b: {}, old: { lacksStages: true } });
      const failure = await failureOf(world, await world.stream(5));
      expect(failure).toMatchObject({
        code: 'UNREACHABLE',
        message: expect.stringMatching(/do not fit the 4.4 GiB that 2 machines have free/),
      });
      expect([...(old?.commands ?? [])]).toEqual(['drain']);
    }));

  it('reports a stage that does not load, and unloads the others on request', () =>
    SplitWorld.run(async (world) => {
      const machines = await world.add(THREE);
      Object.assign(machines[1]?.faults ?? {}, { failsToLoad: true });
      expect(await failureOf(world, await world.stream(5))).toMatchObject({
        message: expect.stringMatching(/b \(layers .*its process ended/),
      });
      expect(await world.replicas()).toMatchObject([{ state: 'failed' }]);
      await world.wait((await world.model()).pool.unload({ device: undefined }, ASK));
      await world.host.advance(500);
      expect(machines.map(({ stage }) => stage)).toEqual([undefined, undefined, undefined]);
    }));

  it('does not load a model whose load was still being planned when it was unloaded', () =>
    SplitWorld.run(async (world) => {
      const machines = await world.add(THREE);
      const [{ pool }] = (await world.wait(world.hosts())) as [StageHost];
      await world.wait(Promise.all([pool.load({ device: undefined }, ASK), pool.unload({ device: undefined }, ASK)]));
      await world.host.advance(3_000);
      expect(loads(machines)).toEqual([0, 0, 0]);
    }));

  it('does not lose a replica to an outdated plan for the same machines', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const hosts = await world.wait(world.hosts());
      await world.expectComplete(await world.stream(5), 5);
      const [{ stages: running = [] } = {}] = await world.replicas();
      const stages = running.map((stage) => ({ ...stage, site: null, ms: 1 }));
      await world.wait((hosts[0] as StageHost).pool.startSplit({ plan: { stages, sequences: 1 }, hosts }, ASK));
      await world.host.advance(12_000);
      await world.expectComplete(await world.stream(5), 5);
    }));

  it('does not start a plan that was made for another number of machines', () =>
    SplitWorld.run(async (world) => {
      await world.add({ a: { gib: 16 }, b: { gib: 16 }, c: { gib: 16 } });
      await world.configure({ split: 3 });
      const hosts = await world.wait(world.hosts());
      const stages = hosts.slice(0, 2).map(({ device }, at) => {
        return { device, site: null, from: at * 16, to: (at + 1) * 16, engine: null, ms: 1, memoryBytes: 3 * 1024 ** 3 };
      });
      await world.wait((hosts[0] as StageHost).pool.startSplit({ plan: { stages, sequences: 1 }, hosts }, ASK));
      await world.host.advance(2_000);
      expect(await world.chain()).toHaveLength(3);
    }));

  it('does not try for ever to load an unreadable file for a request that excludes a device', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      await world.loseRangeTable();
      const stream = await world.stream(5, { notOn: ['another'] });
      await world.until(() => stream.end !== undefined, 1_000);
      expect(stream.end).toMatchObject({ message: expect.stringContaining('its file could not be read') });
    }));

  it('downloads nothing when the model is loaded again after a restart of all agents', () =>
    SplitWorld.run(async (world) => {
      const machines = await world.add({ b: {}, c: {}, d: {} });
      await world.expectComplete(await world.stream(5), 5);
      await world.wait((await world.model()).pool.unload({ device: undefined }, ASK));
      for (const machine of machines) machine.kill();
      for (const machine of machines) machine.start();
      await world.add({ a: { gib: 2.3 } });
      await world.expectComplete(await world.stream(5), 5);
      expect(world.machines.map(({ downloads }) => downloads.length)).toEqual([1, 1, 1, 0]);
    }));
});

describe.each([
  ['the first stage', 0],
  ['the head', 2],
])('a stream whose machine of %s', (_, at) => {
  it.each<[string, (machine: Machine, world: SplitWorld) => unknown]>([
    ['loses its engine', (machine) => machine.stage?.crash()],
    ['restarts its agent', async (machine, world) => [machine.kill(), await world.host.advance(3_000), machine.start()]],
  ])('%s continues there without a download', (__, disturb) =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      await disturb(chain[at] as Machine, world);
      await world.expectComplete(stream, TOKENS);
      expect(loads(chain)).toEqual([1, 1, 1].with(at, 2));
      expect(chain.map(({ downloads }) => downloads.length)).toEqual([1, 1, 1]);
    }),
  );

  it('dies does not wait for the silence timeout once the spare is ready', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      await world.add({ spare: {} });
      chain[at]?.kill();
      await world.host.advance(200);
      const { length } = stream.text;
      await world.until(() => stream.text.length > length, LIMITS.silenceMs / 2);
      await world.expectComplete(stream, TOKENS);
    }));

  it('is disconnected for some seconds continues without a load', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      world.network.block(chain[at]?.name ?? '', 'one-1');
      await world.host.advance(7_000);
      world.network.unblockAll();
      await world.expectComplete(stream, TOKENS);
      expect(loads(chain)).toEqual([1, 1, 1]);
    }));

  it('is disconnected briefly, twice, does not end the replica', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      await world.expectComplete(await world.stream(5), 5);
      const chain = await world.chain();
      for (const _outage of [1, 2]) {
        await world.disconnect(chain[at] as Machine, 1_200);
        await world.host.advance(12_000);
      }
      expect(await world.replicas()).toMatchObject([{ state: 'ready' }]);
    }));

  it('dies without a spare fails with the cause, and a later request reuses the other stages', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      chain[at]?.kill();
      const refusal = {
        code: 'UNREACHABLE',
        message: expect.stringMatching(/\(layers \d+-\d+\): .* no other machine can take its layers/),
      };
      expect(await failureOf(world, stream)).toMatchObject(refusal);
      expect(await failureOf(world, await world.stream(5))).toMatchObject(refusal);
      await world.add({ spare: {} });
      await world.host.advance(1_000);
      await world.expectComplete(await world.stream(5), 5);
      expect(loads(world.machines)).toEqual([1, 1, 1, 1]);
    }));

  it('is wanted back stays there if no other machine is free', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      chain[at]?.report({ owner: 'present' });
      await world.expectComplete(stream, TOKENS);
      expect(loads(chain)).toEqual([1, 1, 1]);
    }));

  it('is drained without a spare finishes, and then the machine is free', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      const drain = await world.drain(chain[at] as Machine);
      await world.host.advance(500);
      expect(await drain.isDrained()).toBe(false);
      await world.expectComplete(stream, TOKENS);
      await world.host.advance(500);
      expect(await drain.isDrained()).toBe(true);
      expect(await failureOf(world, await world.stream(5))).toMatchObject({ code: 'UNREACHABLE' });
    }));
});

describe('a faulty stage', () => {
  it.each([{ hangs: true }, { garbles: 1_000 }, { floods: true }])('is replaced: %o', (faults) =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      const [spare] = await world.add({ spare: {} });
      Object.assign(chain[1]?.faults ?? {}, faults);
      await world.expectComplete(stream, TOKENS);
      expect(await world.chain()).toEqual(chain.with(1, spare as Machine));
    }),
  );

  it('keeps its place after one invalid frame', () =>
    SplitWorld.run(async (world) => {
      await world.add({ ...THREE, d: {} });
      const { stream, chain } = await streaming(world);
      Object.assign(chain[0]?.faults ?? {}, { garbles: 1 });
      await world.expectComplete(stream, TOKENS);
      expect(loads(chain)).toEqual([1, 1, 1]);
    }));

  it('that nothing can replace ends the request with an error instead of an endless retry', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      const { stream, chain } = await streaming(world);
      Object.assign(chain[0]?.faults ?? {}, { garbles: Infinity });
      expect(await failureOf(world, stream)).toMatchObject({ code: 'MODEL_FAILED', message: expect.stringContaining('times in a row') });
    }));
});

describe('coordinators', () => {
  it('find the stages loaded after a restart', () =>
    SplitWorld.run(async (world) => {
      const machines = await world.add(THREE);
      await streaming(world);
      world.killCoordinator('one');
      await world.startCoordinator('one');
      await world.host.advance(3_000);
      expect(await world.replicas()).toMatchObject([{ state: 'ready', stages: [{}, {}, {}] }]);
      await world.expectComplete(await world.stream(5), 5);
      expect(loads(machines)).toEqual([1, 1, 1]);
    }));

  it('do not forget the second of two replicas after a restart', () =>
    SplitWorld.run(async (world) => {
      const machines = await world.add({ ...THREE, d: {}, e: {}, f: {} });
      await world.expectComplete(await world.stream(5, { quorum: 2 }), 5);
      world.killCoordinator('one');
      await world.startCoordinator('one');
      await world.host.advance(4_000);
      expect(await world.replicas()).toMatchObject([{ state: 'ready' }, { state: 'ready' }]);
      expect(loads(machines)).toEqual([1, 1, 1, 1, 1, 1]);
    }));

  it('do not fill all machines with replicas of a model that is kept loaded', () =>
    SplitWorld.run(async (world) => {
      await world.startCoordinator('two');
      const AT_TWO = { at: 'two' };
      await world.add({ b: AT_TWO, c: AT_TWO, d: AT_TWO });
      await world.host.advance(3_000);
      await world.expectComplete(await world.stream(5), 5);
      const spares = await world.add({ a: {}, e: AT_TWO, f: AT_TWO });
      await world.configure({ keepLoaded: true });
      await world.host.advance(8_000);
      expect(loads(spares)).toEqual([0, 0, 0]);
    }));

  it.each(['one', 'two'])('name the lost machine in the error of a request at coordinator %s', (at) =>
    SplitWorld.run(async (world) => {
      await world.startCoordinator('two');
      const [a] = await world.add({ a: {}, b: {}, c: { at: 'two' } });
      await world.host.advance(3_000);
      const { stream } = await streaming(world, at);
      a?.kill();
      expect(await failureOf(world, stream)).toMatchObject({ message: expect.stringContaining('a (layers ') });
    }),
  );

  it('relay frames to each other, and hand the replica over when its head moves', () =>
    SplitWorld.run(async (world) => {
      await world.startCoordinator('two');
      await world.add({ a: {}, b: { at: 'two' }, c: { at: 'two' } });
      await world.host.advance(3_000);
      const { stream, chain } = await streaming(world);
      expect(chain.map(({ at }) => at)).toEqual(['one', 'two', 'two']);
      const [spare] = await world.add({ spare: {} });
      chain[2]?.kill();
      await world.expectComplete(stream, TOKENS);
      expect(await world.chain('two')).toEqual(chain.with(2, spare as Machine));
      expect(loads(world.machines)).toEqual([1, 1, 1, 1]);
    }));

  it('keep the stages when the coordinator of the head dies', () =>
    SplitWorld.run(async (world) => {
      await world.startCoordinator('two');
      const machines = await world.add({ a: {}, b: { at: 'two' }, c: { at: 'two' } });
      await world.host.advance(3_000);
      const { stream } = await streaming(world);
      world.killCoordinator('two');
      for (const machine of machines) machine.at = 'one';
      await world.expectComplete(stream, TOKENS);
      expect(loads(machines)).toEqual([1, 1, 1]);
    }));
});

describe('trust', () => {
  it('keeps stages and whole replicas on trusted machines of the permitted site', () =>
    SplitWorld.run(async (world) => {
      const here = { trusted: true, site: 'lab' };
      const machines = await world.add({ a: here, b: here, c: here, big: { gib: 16, site: 'lab' }, far: { gib: 16, trusted: true } });
      await world.configure({ trustedOnly: true, sites: ['lab'] });
      await world.expectComplete(await world.stream(5), 5);
      expect(machines.map(({ downloads }) => downloads.length)).toEqual([1, 1, 1, 0, 0]);
      const load = (await world.model()).pool.load({ device: machines[3]?.id }, ASK);
      await expect(world.wait(load)).rejects.toThrow('cannot be loaded there');
    }));

  it('moves a running stage off a machine that a new limit rules out', () =>
    SplitWorld.run(async (world) => {
      const [a] = await world.add({ a: {}, b: TRUSTED, c: TRUSTED });
      const { stream } = await streaming(world);
      await world.add({ d: TRUSTED });
      await world.configure({ trustedOnly: true });
      await world.host.advance(300);
      expect(a?.stage).toBeUndefined();
      await world.expectComplete(stream, TOKENS);
    }));

  it('sends an untrusted stage no frame of a request that follows the limit at once', () =>
    SplitWorld.run(async (world) => {
      const [a] = await world.add({ a: {}, b: TRUSTED, c: TRUSTED });
      await world.expectComplete(await world.stream(5), 5);
      await world.add({ d: TRUSTED });
      const frames = a?.frames;
      await world.configure({ trustedOnly: true }, 0);
      await world.expectComplete(await world.stream(5), 5);
      expect(a?.frames).toBe(frames);
    }));

  it('leaves no stage of a failed replica on a machine that a new limit rules out', () =>
    SplitWorld.run(async (world) => {
      const [a, b, c] = await world.add({ a: {}, b: TRUSTED, c: TRUSTED });
      const { stream } = await streaming(world);
      b?.kill();
      await failureOf(world, stream);
      await world.configure({ trustedOnly: true });
      expect([a?.stage, c?.stage]).toEqual([undefined, expect.anything()]);
    }));

  it('confirms a completion on a second replica that shares no machine with the first', () =>
    SplitWorld.run(async (world) => {
      await world.add(THREE);
      expect(await failureOf(world, await world.stream(5, { quorum: 2 }))).toMatchObject({ message: expect.stringContaining('1 of 2') });
      await world.add({ d: {}, e: {}, f: {} });
      await world.host.advance(1_000);
      await world.expectComplete(await world.stream(5, { quorum: 2 }), 5);
      expect(loads(world.machines)).toEqual([1, 1, 1, 1, 1, 1]);
    }));

  it.each([
    { others: TRUSTED, struck: ['a'] },
    { others: {}, struck: [] },
  ])('strikes a stage for a wrong completion only if it is the one untrusted stage: %o', ({ others, struck }) =>
    SplitWorld.run(async (world) => {
      const [liar] = await world.add({ a: {}, b: others, c: others });
      await world.expectComplete(await world.stream(5), 5);
      await world.add({ d: TRUSTED, e: TRUSTED, f: TRUSTED });
      Object.assign(liar?.faults ?? {}, { lies: true });
      const stream = await world.stream(5, { quorum: 2 });
      expect(await failureOf(world, stream)).toMatchObject({ message: expect.stringContaining('a trusted device computed it again') });
      const rows = await world.store.reputations({ app: 'b'.repeat(64) });
      const names = world.machines.filter(({ id }) => rows.some((row) => row.device === id && row.strikes > 0)).map(({ name }) => name);
      expect(names).toEqual(struck);
    }),
  );
});
