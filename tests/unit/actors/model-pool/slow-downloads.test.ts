import { describe, expect, it } from 'vitest';

import { DeviceProtocol, type DeviceRef, type LoadOrder } from '#actors/device/device.protocol.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelPoolRef, ServingDevice } from '#actors/model-pool/model-pool.protocol.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import { poolRouterActor } from '#actors/model-pool/pool-router.actor.ts';
import type { Services } from '#actors/services.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

import { type Seen, setUp as setUpGenerations } from '../generation/scene.ts';

const ASK = { timeoutMs: 1_000 };
const MB = 1_000_000;
const SIZE = 4_000 * MB;
const LOAD_MS = 2_000;
const HEADER = { contextLength: 512, attention: null, weightBytes: 1 } as GgufHeader; // all that an estimate reads of it

interface MachineOptions {
  /** Machines with more memory are asked first. */
  readonly memoryGib: number;
  /** The speed of its connection. A machine that has the file needs none. */
  readonly bytesPerSecond: () => number;
  readonly has?: boolean;
}

interface Coordinator {
  readonly pool: ModelPoolRef;
  readonly connect: (name: string, options: MachineOptions) => Promise<void>;
  readonly say: (name: string, change: Partial<ServingDevice>) => Promise<void>;
}

interface Scene {
  readonly coordinator: (name: string) => Promise<Coordinator>;
  /** Machines that were told to load the model, in turn. */
  readonly loads: string[];
  /** By the address of all pools. */
  readonly ask: (notOn?: readonly string[]) => Promise<Seen>;
}

/** A stored 4 GB model, and machines that download it over separate connections. */
async function setUp(stage: Stage): Promise<Scene> {
  const { system, host } = stage;
  const loads: string[] = [];
  const store = createMemoryStore();
  const objects = { head: (sha256: string) => Promise.resolve({ sha256, size: 32 }), presignGet: () => Promise.resolve({}) };
  const retrying = <T>(work: () => Promise<T>): Promise<T> => work();
  const services = { log: logRecord(), store, objects, retrying } as unknown as Services; // all that models of the grid ask for
  const file = { sha256: 'a'.repeat(64), size: SIZE, chunks: 'c'.repeat(64), header: HEADER };
  await store.storeModel({ name: 'm', ...file, adapter: null, contextSize: 4_096, source: 'here', createdAt: 1 });
  const generations = await setUpGenerations(stage, []);
  const pools: ModelPoolRef[] = [];
  let asked = 0;

  function deviceOf(name: string, { bytesPerSecond, has = false }: MachineOptions): DeviceRef {
    let received = has ? SIZE : 0;
    const actor = defineActor({
      protocol: DeviceProtocol,
      start: (context) =>
        ({
          ...Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, () => {}])),
          loadModel({ pool }: LoadOrder) {
            loads.push(name);
            const goOn = (): void => {
              if (received < SIZE) {
                const more = bytesPerSecond();
                // A stalled download reports no progress.
                if (more > 0) pool.state({ device: name, state: 'downloading', memoryBytes: 0, receivedBytes: received });
                received += more;
                return void context.after(1_000, goOn);
              }
              pool.state({ device: name, state: 'loading', memoryBytes: 0 });
              context.after(LOAD_MS, () => void pool.state({ device: name, state: 'ready', memoryBytes: 6 }));
            };
            goOn();
          },
        }) as unknown as Handlers<typeof DeviceProtocol>,
    });
    return system.spawn({ id: name, actor, restart: 'temporary', args: undefined });
  }

  async function coordinator(id: string): Promise<Coordinator> {
    const models = system.spawn({ id, actor: modelsActor, restart: 'permanent', args: { services, pool: modelPoolActor } });
    const found = await models.find('m', ASK);
    if (found === null) throw new Error('the model is not there');
    const { pool, model } = found;
    pools.push(pool);
    const known = new Map<string, ServingDevice>();
    async function say(name: string, change: Partial<ServingDevice>): Promise<void> {
      const now = { ...known.get(name), ...change } as ServingDevice; // the first word about it is whole
      known.set(name, now);
      models.serving(now);
      await host.settle();
    }
    return {
      pool,
      say,
      async connect(name, options) {
        const ref = deviceOf(name, options);
        const memoryBytes = options.memoryGib * 1024 ** 3;
        if (options.has === true) models.offered({ device: name, ref, models: [{ ...model, sequences: 4 }] });
        await say(name, { device: name, name, ref, memoryBytes, gpuBytes: 0, capacity: 4, draining: false, avoided: false });
      },
    };
  }

  const router = system.spawn({
    id: 'router',
    actor: poolRouterActor,
    restart: 'permanent',
    args: { model: { name: 'm', sha256: file.sha256, size: SIZE, contextSize: 512 }, pools: () => Promise.resolve(pools) },
  });
  return {
    coordinator,
    loads,
    async ask(notOn = []) {
      const seen = generations.ask(++asked, 'key', {}, { pool: router, notOn });
      await host.settle();
      return seen;
    },
  };
}

const wired = (): number => 100 * MB;
const overTheAir = (): number => MB;

describe('a model that has to be fetched first', () => {
  it('is also fetched by a second machine if the first has a slow connection', async () => {
    await withSystem(async (stage) => {
      const { coordinator, loads, ask } = await setUp(stage);
      const { connect } = await coordinator('one');
      await connect('laptop', { memoryGib: 64, bytesPerSecond: overTheAir });
      await connect('desktop', { memoryGib: 32, bytesPerSecond: wired });
      await connect('spare', { memoryGib: 16, bytesPerSecond: wired });
      const asked = [await ask(), await ask(), await ask()];
      await stage.host.advance(90_000);
      expect(asked.map(({ devices }) => devices)).toEqual([['desktop'], ['desktop'], ['desktop']]);
      expect(loads).toEqual(['laptop', 'desktop']);
    });
  });

  it('is fetched once over a fast connection, however long that takes', async () => {
    await withSystem(async (stage) => {
      const { coordinator, loads, ask } = await setUp(stage);
      const { connect } = await coordinator('one');
      for (const [at, name] of ['a', 'b', 'c'].entries()) await connect(name, { memoryGib: 64 - at, bytesPerSecond: () => 20 * MB });
      const asked = await ask();
      await stage.host.advance(210_000);
      expect([asked.result, asked.devices, loads]).toEqual([null, ['a'], ['a']]);
    });
  });

  it('is fetched by at most one more machine while all are slow', async () => {
    await withSystem(async (stage) => {
      const { coordinator, loads, ask } = await setUp(stage);
      const { connect } = await coordinator('one');
      for (const [at, name] of ['a', 'b', 'c', 'd'].entries()) await connect(name, { memoryGib: 64 - at, bytesPerSecond: overTheAir });
      await ask();
      await stage.host.advance(290_000);
      expect(loads).toEqual(['a', 'b']);
    });
  });

  it('is downloaded by another machine when the first one stalls', async () => {
    await withSystem(async (stage) => {
      const { coordinator, ask } = await setUp(stage);
      const { connect } = await coordinator('one');
      let bytes = 100 * MB;
      await connect('cut off', { memoryGib: 64, bytesPerSecond: () => bytes });
      await connect('next', { memoryGib: 32, bytesPerSecond: wired });
      const asked = await ask();
      await stage.host.advance(20_000);
      bytes = 0;
      await stage.host.advance(70_000);
      expect(asked.devices).toEqual(['next']);
    });
  });

  it('is loaded meanwhile where the file is, though a GPU that has to fetch it would be faster', async () => {
    await withSystem(async (stage) => {
      const { coordinator, loads, ask } = await setUp(stage);
      const { connect, say } = await coordinator('one');
      await connect('gpu', { memoryGib: 8, bytesPerSecond: () => 20 * MB });
      await say('gpu', { gpuBytes: 2 ** 33 });
      await connect('has it', { memoryGib: 8, bytesPerSecond: wired, has: true });
      const asked = await ask();
      await stage.host.advance(30_000);
      expect([asked.devices, loads]).toEqual([['has it'], ['gpu', 'has it']]);
    });
  });

  it('does not block another replica for the queue by downloading slowly', async () => {
    await withSystem(async (stage) => {
      const { coordinator, loads, ask } = await setUp(stage);
      const { connect, pool } = await coordinator('one');
      await connect('has it', { memoryGib: 8, bytesPerSecond: wired, has: true });
      await connect('laptop', { memoryGib: 64, bytesPerSecond: overTheAir });
      await connect('desktop', { memoryGib: 32, bytesPerSecond: wired });
      await pool.load({ device: 'has it' }, ASK);
      await pool.load({ device: 'laptop' }, ASK);
      await stage.host.advance(30_000);
      const asked = [];
      for (let n = 0; n < 8; n++) asked.push(await ask());
      await stage.host.advance(60_000);
      expect(loads).toEqual(['has it', 'laptop', 'desktop']);
      expect(asked.filter(({ devices }) => devices.length === 0)).toEqual([]);
    });
  });

  it('is fetched at another coordinator when the only machine here is slow', async () => {
    await withSystem(async (stage) => {
      const { coordinator, loads, ask } = await setUp(stage);
      const [here, there] = [await coordinator('here'), await coordinator('there')];
      await here.connect('laptop', { memoryGib: 64, bytesPerSecond: overTheAir });
      const asked = [await ask(), await ask()];
      await stage.host.advance(30_000);
      await there.connect('desktop', { memoryGib: 32, bytesPerSecond: wired });
      await stage.host.advance(60_000);
      expect([asked.map(({ devices }) => devices), loads]).toEqual([
        [['desktop'], ['desktop']],
        ['laptop', 'desktop'],
      ]);
    });
  });

  it('is not fetched at another coordinator while a crashed host is about to restart', async () => {
    await withSystem(async (stage) => {
      const { coordinator, loads, ask } = await setUp(stage);
      const [here, there] = [await coordinator('here'), await coordinator('there')];
      await here.connect('has it', { memoryGib: 8, bytesPerSecond: wired, has: true });
      await there.connect('desktop', { memoryGib: 32, bytesPerSecond: wired });
      // After its fifth crash in a row, it restarts after four seconds.
      for (let deaths = 0; deaths < 5; deaths++)
        for (const state of ['ready', 'failed'] as const) here.pool.state({ device: 'has it', state, memoryBytes: 0 });
      const asked = await ask();
      await stage.host.advance(10_000);
      expect([asked.devices, loads]).toEqual([['has it'], ['has it']]);
    });
  });
});

describe('a request that waits for a machine to cool down', () => {
  it.each(['first', 'last'])('learns that a machine of another coordinator can load the model (%s asked)', async (at) => {
    await withSystem(async (stage) => {
      const { coordinator, ask } = await setUp(stage);
      const [first, last] = [await coordinator('first'), await coordinator('last')];
      const [here, there] = at === 'first' ? [first, last] : [last, first];
      await here.connect('hot', { memoryGib: 64, bytesPerSecond: wired });
      await here.say('hot', { draining: true, avoided: true, coolsDown: true });
      const asked = [await ask(), await ask()];
      await stage.host.advance(10_000);
      expect(asked.map(({ devices, result }) => [devices, result])).toEqual([
        [[], null],
        [[], null],
      ]);
      await there.connect('cool', { memoryGib: 8, bytesPerSecond: wired });
      await stage.host.advance(60_000);
      expect(asked.map(({ devices }) => devices)).toEqual([['cool'], ['cool']]);
    });
  });
});

it('a pool reports the progress of a download and of a load', () =>
  withSystem(async (stage) => {
    const { pool, connect } = await (await setUp(stage)).coordinator('only');
    await connect('a', { memoryGib: 16, bytesPerSecond: () => SIZE / 4 });
    const replicaAfter = async (ms: number): Promise<unknown> => {
      await stage.host.advance(ms);
      const report = pool.report(undefined, ASK);
      await stage.host.settle();
      return (await report).replicas[0];
    };
    await pool.load({ device: 'a' }, ASK);
    expect(await replicaAfter(2_500)).toMatchObject({ state: 'downloading', progress: 0.5 });
    expect(await replicaAfter(2_000)).not.toHaveProperty('progress');
    pool.state({ device: 'a', state: 'loading', memoryBytes: 0, receivedBytes: SIZE / 10 });
    expect(await replicaAfter(0)).toMatchObject({ state: 'loading', progress: 0.1 });
    expect(await replicaAfter(LOAD_MS)).toEqual({ device: 'a', state: 'ready', memoryBytes: 6, engine: null, active: 0 });
  }));
