import { describe, expect, it } from 'vitest';

import type { PoolReport } from '#actors/model-pool/model-pool.protocol.ts';
import { holdersText } from '#actors/services/scheduling/memory-rule.ts';
import { type Machine, SplitWorld, type Stream } from '#tests/support/split-world.ts';

import { poolSeeds } from './worlds/pools-invariant.ts';

const ASK = { timeoutMs: 20_000 };
/** It holds one of its models at a time. */
const SMALL = { offers: ['a', 'b', 'c'] };
const BATCH = { priority: -1 };

async function add(world: SplitWorld, name: string, options: Parameters<SplitWorld['add']>[0][string] = {}): Promise<Machine> {
  const [machine] = await world.add({ [name]: { ...SMALL, ...options } });
  return machine ?? expect.unreachable();
}

function loadsIn(world: SplitWorld): string[] {
  const loads: string[] = [];
  world.watcher = { received: (_, message) => void (message.type === 'loadModel' && loads.push(message.model)), computed() {} };
  return loads;
}

async function answer(world: SplitWorld, model: string, more: Parameters<SplitWorld['stream']>[1] = {}): Promise<Stream> {
  const stream = await world.stream(5, { model, ...more });
  await world.expectComplete(stream, 5);
  return stream;
}

async function reportOf(world: SplitWorld, model: string): Promise<PoolReport> {
  return world.wait((await world.model('one', model)).pool.report(undefined, ASK));
}

async function loadOn(world: SplitWorld, machines: readonly Machine[]): Promise<void> {
  for (const { id } of machines) await world.wait((await world.model('one', 'a')).pool.load({ device: id }, ASK));
  await world.host.advance(1_000);
}

describe('models that do not fit together', () => {
  it('answer one client in turn', () =>
    SplitWorld.run(async (world) => {
      await add(world, 'm');
      for (const model of 'ababab') await answer(world, model);
    }));

  it('take turns under constant load, without starving or reloading for each request', () =>
    SplitWorld.run(async (world) => {
      (await add(world, 'm')).slowdown = 10;
      const loads = loadsIn(world);
      const clients = ['a', 'a', 'b', 'c'].map((model) => ({ model, answers: 0, stream: undefined as Stream | undefined }));
      while (loads.length < 7 && clients.every(({ answers }) => answers < 50)) {
        for (const client of clients) {
          if (client.stream !== undefined && client.stream.end === undefined) continue;
          expect(client.stream?.end ?? 'length').toBe('length');
          client.answers += 1;
          client.stream = await world.stream(5, client);
        }
        await world.host.advance(100);
      }
      expect(loads.join('')).toBe('abcabca');
      expect(Math.min(...clients.map(({ answers }) => answers))).toBeGreaterThan(10);
    }));

  it('interrupt a batch for a chat, and continue it afterwards without losing a token', () =>
    SplitWorld.run(async (world) => {
      (await add(world, 'm')).slowdown = 10;
      const loads = loadsIn(world);
      const line = await world.stream(100, { model: 'a', ...BATCH });
      await world.until(() => line.text !== '');
      for (let turn = 0; turn < 3; turn++) {
        await answer(world, 'b');
        await world.host.advance(10_000);
      }
      expect(line.end).toBeUndefined();
      await world.expectComplete(line, 100);
      expect(loads).toEqual(['a', 'b', 'a']);
    }));

  it.each(['one', 'two'])('interrupt nothing while a machine of coordinator %s is free', (at) =>
    SplitWorld.run(async (world) => {
      await world.startCoordinator('two');
      (await add(world, 'm')).slowdown = 10;
      const loads = loadsIn(world);
      const line = await world.stream(60, { model: 'a', ...BATCH });
      const free = await add(world, 'n', { at });
      await world.host.advance(2_000);
      expect((await answer(world, 'b')).device).toBe(free.id);
      await world.expectComplete(line, 60);
      expect(loads).toEqual(['a', 'b']);
    }),
  );

  it('keep serving when the model that asked for the memory has found another machine', () =>
    SplitWorld.run(async (world) => {
      (await add(world, 'm')).slowdown = 30;
      const loads = loadsIn(world);
      const [long, other] = [await world.stream(100, { model: 'a' }), await world.stream(5, { model: 'b' })];
      await world.host.advance(10_000);
      await add(world, 'n');
      await world.expectComplete(other, 5);
      await answer(world, 'a');
      expect([long.end, loads]).toEqual([undefined, ['a', 'b']]);
    }));

  it('wait for a bounded time behind one that is kept loaded, and name it', () =>
    SplitWorld.run(async (world) => {
      await add(world, 'm');
      await world.configure({ keepLoaded: true }, 3_000, 'a');
      const loads = loadsIn(world);
      const [stream, probe] = [await world.stream(5, { model: 'b' }), await world.stream(5, { model: 'b', isProbe: true })];
      await world.host.advance(2_000);
      const reason = expect.stringContaining('1.5 GiB are held by the model “a” (kept loaded)');
      expect([stream.end, probe.end]).toMatchObject([undefined, { code: 'UNREACHABLE' }]);
      expect((await reportOf(world, 'b')).unserved).toMatchObject([{ scope: { tenant: 'default' }, waiting: 1, refused: 1, reason }]);
      const scoped = await world.stream(5, { model: 'b', modelScopes: ['b'] });
      await world.host.advance(295_000);
      expect(scoped.end).toMatchObject({ message: expect.stringContaining('held by another model (kept loaded)') });
      expect(stream.end).toMatchObject({ code: 'UNREACHABLE', message: reason });
      await world.configure({ keepLoaded: false }, 61_000, 'a');
      expect([loads, (await reportOf(world, 'b')).unserved]).toEqual([[], []]);
    }));

  it.each(poolSeeds(1))('finish random requests and batches on two coordinators, with broken connections (seed %i)', (seed) =>
    SplitWorld.run(
      async (world) => {
        const pick = <T>(...among: T[]): T => among[Math.floor(world.host.random() * among.length)] as T;
        await world.startCoordinator('two');
        for (const name of 'mn') (await add(world, name, { at: pick('one', 'two') })).slowdown = pick(10, 30);
        await world.host.advance(2_000);
        const streams: Stream[] = [];
        for (let n = 0; n < 30; n++) {
          streams.push(await world.stream(10, { model: pick(...SMALL.offers), at: pick('one', 'two'), priority: pick(0, 0, -1) }));
          await world.host.advance(pick(0, 100, 2_000));
          if (n % 10 === 9) world.network.cut(pick('m', 'n'), 1);
        }
        for (const stream of streams) await world.expectComplete(stream, 10);
      },
      { seed },
    ),
  );
});

it('a wait sums up the holders that it does not name', () => {
  expect(holdersText([1, 2, 3, 4, 5, 6].map((n) => [`m${n}`, n * 1024 ** 3]))).toMatch(/by m6, .* by m3, 3(.0)? GiB by 2 others$/);
});

describe('a split model and a whole one on its machines', () => {
  const MACHINES = { m: SMALL, n: {}, o: {} };

  it('take turns under constant load', () =>
    SplitWorld.run(async (world) => {
      for (const machine of await world.add(MACHINES)) machine.slowdown = 30;
      const loads = loadsIn(world);
      const clients = [{}, {}, { model: 'a' }, { model: 'a' }].map((options) => ({
        options,
        sent: 0,
        stream: undefined as Stream | undefined,
      }));
      for (let step = 0; step < 600 && loads.length < 3; step++) {
        for (const [n, client] of clients.entries()) {
          if (client.stream !== undefined && client.stream.end === undefined) continue;
          expect(client.stream?.end ?? 'length').toBe('length');
          client.sent += 1;
          client.stream = await world.stream(3 + n, client.options);
        }
        await world.host.advance(100);
      }
      expect(loads).toEqual(['a', 'a', 'a']);
      expect(Math.min(...clients.map(({ sent }) => sent))).toBeGreaterThan(4);
    }));

  it.each([
    ['split', {}, { model: 'a' }],
    ['whole', { model: 'a' }, {}],
  ])('interrupt a batch of the %s one for a chat', (_, ofBatch, ofChat) =>
    SplitWorld.run(async (world) => {
      await world.add(MACHINES);
      await world.expectComplete(await world.stream(1, { ...ofBatch, ...BATCH }), 1);
      await world.host.advance(1_000);
      const line = await world.stream(200, { ...ofBatch, ...BATCH });
      await world.until(() => line.text !== '');
      await world.expectComplete(await world.stream(5, ofChat), 5);
      await world.host.advance(20_000);
      expect(line.end).toBeUndefined();
      await world.expectComplete(line, 200);
    }),
  );

  it('wait for a completion that outlasts the claims of the stages', () =>
    SplitWorld.run(async (world) => {
      const [machine = expect.unreachable()] = await world.add(MACHINES);
      machine.slowdown = 30;
      const long = await world.stream(40, { model: 'a' });
      await world.until(() => long.text !== '');
      machine.slowdown = 1_000;
      const stream = await world.stream(5);
      await world.host.advance(90_000);
      expect([long.end, stream.end]).toEqual([undefined, undefined]);
      machine.slowdown = 1;
      await world.expectComplete(stream, 5);
    }));

  it('name the one that is kept loaded while the other waits', () =>
    SplitWorld.run(async (world) => {
      await world.add(MACHINES);
      await world.configure({ keepLoaded: true }, 3_000, 'a');
      const stream = await world.stream(5);
      await world.host.advance(280_000);
      expect(stream.end).toBeUndefined();
      await world.host.advance(15_000);
      expect(stream.end).toMatchObject({ code: 'UNREACHABLE', message: expect.stringContaining('the model “a” (kept loaded)') });
    }));
});

it('a request waits for a paused machine, and is told why if the pause lasts', () =>
  SplitWorld.run(async (world) => {
    const machine = await add(world, 'm');
    machine.report({ paused: { until: null } });
    await world.host.advance(2_000);
    const early = await world.stream(5, { model: 'a' });
    await world.host.advance(20_000);
    const late = await world.stream(5, { model: 'a' });
    expect(early.end).toBeUndefined();
    await world.host.advance(12_000);
    expect(early.end).toMatchObject({ code: 'UNREACHABLE', message: expect.stringContaining('the user has paused the agent') });
    machine.report({});
    await world.expectComplete(late, 5);
  }));

it('a fallback’s prompt and its audit stay within the limits of the model that was named', () =>
  SplitWorld.run(
    async (world) => {
      const machines = [await add(world, 'm'), await add(world, 'n', { site: 'lab' }), await add(world, 'o', { site: 'lab' })];
      await loadOn(world, machines);
      await answer(world, 'a', { deviceLimits: { sites: ['lab'] } });
      const probe = await world.stream(5, { model: 'a', isProbe: true, deviceLimits: { trustedOnly: true } });
      await world.host.advance(2_000);
      expect(machines.map(({ commands }) => commands.has('generate') || commands.has('compute'))).toEqual([false, true, true]);
      expect(probe.end).toMatchObject({ code: 'UNREACHABLE' });
    },
    { auditShare: 1 },
  ));

describe('replicas of unequal speed', () => {
  async function unequal(world: SplitWorld, at = 'one') {
    if (at !== 'one') await world.startCoordinator(at);
    const [slow, fast] = [await add(world, 'm'), await add(world, 'n', { at })];
    await world.host.advance(2_000);
    await loadOn(world, [slow, fast]);
    slow.slowdown = 10;
    async function answersOf({ id }: Machine, requests: number): Promise<number> {
      let count = 0;
      for (let n = 0; n < requests; n++) count += Number((await answer(world, 'a')).device === id);
      return count;
    }
    await answersOf(slow, 4);
    return { slow, fast, answersOf };
  }

  it.each(['one', 'two'])('leave one client to the fastest, at coordinator %s', (at) =>
    SplitWorld.run(async (world) => {
      const { slow, answersOf } = await unequal(world, at);
      expect(await answersOf(slow, 10)).toBe(0);
    }),
  );

  it('are measured again, so that the pool notices a slower and a faster machine', () =>
    SplitWorld.run(async (world) => {
      const { slow, fast, answersOf } = await unequal(world);
      fast.slowdown = 30;
      expect(await answersOf(fast, 5)).toBe(1);
      fast.slowdown = 1;
      await answersOf(fast, 20);
      expect(await answersOf(slow, 5)).toBe(0);
    }));

  it('queue a few requests for the fastest, and all work under full load', () =>
    SplitWorld.run(async (world) => {
      const { slow } = await unequal(world);
      for (const [requests, usesSlow] of [
        [5, false],
        [16, true],
      ] as const) {
        const streams: Stream[] = [];
        for (let n = 0; n < requests; n++) streams.push(await world.stream(10, { model: 'a' }));
        const { replicas } = await reportOf(world, 'a');
        expect(replicas.every(({ active }) => active === 4)).toBe(usesSlow);
        for (const stream of streams) await world.expectComplete(stream, 10);
        expect(streams.some(({ device }) => device === slow.id)).toBe(usesSlow);
      }
    }));

  it('lose the slowest first', () =>
    SplitWorld.run(async (world) => {
      const { fast } = await unequal(world);
      await world.host.advance(310_000);
      expect((await reportOf(world, 'a')).replicas.filter(({ state }) => state === 'ready')).toMatchObject([{ device: fast.id }]);
    }));

  it('get no request while their connection is lost', () =>
    SplitWorld.run(async (world) => {
      const { slow, fast } = await unequal(world);
      world.network.block(fast.name, 'one-1');
      world.network.cut(fast.name, 1);
      await world.host.advance(200);
      const stream = await world.stream(5, { model: 'a' });
      await world.host.advance(10);
      expect(stream.device).toBe(slow.id);
    }));
});
