import { describe, expect, it } from 'vitest';

import { DeviceProtocol } from '#actors/device/device.protocol.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelPoolRef, ServingDevice } from '#actors/model-pool/model-pool.protocol.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import type { Services } from '#actors/services.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

const ASK = { timeoutMs: 1_000 };
const FILE = { sha256: 'a'.repeat(64), size: 7 };
const HEADER = { contextLength: 512, attention: null, weightBytes: 1 } as GgufHeader; // all that an estimate reads of it

interface Scene {
  readonly pool: ModelPoolRef;
  readonly reported: string[];
  /** The status that a machine reports, initially and after each change. */
  readonly say: (device: string, memoryBytes: number, change?: Partial<ServingDevice>) => Promise<void>;
  /** Its completions failed an audit. */
  readonly quarantine: (device: string) => Promise<void>;
}

/** A stored model, and machines that have not loaded it yet. */
async function setUp({ system, host }: Stage): Promise<Scene> {
  const reported: string[] = [];
  const objects = { head: (sha256: string) => Promise.resolve({ sha256, size: 32 }), presignGet: () => Promise.resolve({}) };
  const retrying = <T>(work: () => Promise<T>): Promise<T> => work();
  // The only queries that model actors make.
  const quarantined: { readonly device: string; readonly quarantine: string }[] = [];
  const store = { ...createMemoryStore(), reputations: () => Promise.resolve(quarantined) };
  const services = { log: logRecord(), store, objects, retrying } as unknown as Services;
  const models = system.spawn({ id: 'models', actor: modelsActor, restart: 'permanent', args: { services, pool: modelPoolActor } });
  const row = {
    name: 'x',
    ...FILE,
    chunks: 'c'.repeat(64),
    header: HEADER,
    adapter: null,
    contextSize: 4_096,
    source: 'here',
    createdAt: 1,
  };
  await store.storeModel(row);
  models.stored(row);
  const found = await models.find('x', ASK);
  if (found === null) throw new Error('the model is not there');
  const refs = new Map<string, ServingDevice['ref']>();
  function refOf(device: string): ServingDevice['ref'] {
    const actor = defineActor({
      protocol: DeviceProtocol,
      start: () =>
        ({
          ...Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, () => {}])),
          loadModel({ pool }) {
            reported.push(`load ${device}`);
            pool.state({ device, state: 'ready', memoryBytes: 6 });
          },
          unloadModel: () => void reported.push(`unload ${device}`),
        }) as Partial<Handlers<typeof DeviceProtocol>> as Handlers<typeof DeviceProtocol>,
    });
    const ref = refs.get(device) ?? system.spawn({ id: device, actor, restart: 'temporary', args: undefined });
    refs.set(device, ref);
    return ref;
  }
  return {
    pool: found.pool,
    reported,
    async quarantine(device) {
      quarantined.push({ device, quarantine: 'why' });
      found.pool.judged();
      await host.settle();
    },
    async say(device, memoryGib, change = {}) {
      const memoryBytes = memoryGib * 1024 ** 3;
      models.serving({
        device,
        name: device,
        ref: refOf(device),
        memoryBytes,
        gpuBytes: 0,
        capacity: 2,
        draining: false,
        avoided: false,
        ...change,
      });
      await host.settle();
    },
  };
}

/** Two machines have the model ready. */
async function bothReady(stage: Stage): Promise<Scene> {
  const scene = await setUp(stage);
  for (const device of ['a', 'b']) {
    await scene.say(device, 8);
    await scene.pool.load({ device }, ASK);
  }
  await stage.host.settle();
  scene.reported.length = 0;
  return scene;
}

describe('a machine that is needed for other work', () => {
  it('is given no model while it is drained', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, say } = await setUp(stage);
      await say('large', 8);
      await say('small', 4);
      await say('large', 8, { draining: true });
      await pool.load({ device: undefined }, ASK);
      await stage.host.settle();
      expect(reported).toEqual(['load small']);
      await expect(pool.load({ device: 'large' }, ASK)).rejects.toThrow('the device is being drained');
      await say('small', 4, { draining: true });
      expect(reported.splice(0)).toEqual(['load small', 'unload small']);
      await expect(pool.load({ device: undefined }, ASK)).rejects.toThrow('are being drained');
      await say('large', 8);
      await pool.load({ device: undefined }, ASK);
      await stage.host.settle();
      expect(reported).toEqual(['load large']);
    });
  });

  it('releases its memory soon after its last completion, even as the only replica', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, say } = await setUp(stage);
      await say('only', 8);
      await pool.load({ device: undefined }, ASK);
      await stage.host.advance(600_000);
      expect(reported).toEqual(['load only']);
      await say('only', 8, { avoided: true });
      await stage.host.advance(30_000);
      expect(reported).toEqual(['load only', 'unload only']);
      // A new request goes to another replica, if there is one.
      await say('other', 4);
      await pool.load({ device: undefined }, ASK);
      await stage.host.settle();
      expect(reported.at(-1)).toBe('load other');
    });
  });

  it('reloads its model as soon as it is available again', async () => {
    await withSystem(async (stage) => {
      const { pool, reported } = await bothReady(stage);
      const quiet = async (on: boolean): Promise<string[]> => {
        pool.avoid({ device: 'a', on });
        await stage.host.settle();
        return reported.splice(0);
      };
      expect(await quiet(true)).toEqual(['unload a']);
      expect(await quiet(false)).toEqual(['load a']);
      expect(await quiet(true)).toEqual(['unload a']);
      // Meanwhile an operator unloads the model there.
      await pool.unload({ device: 'a' }, ASK);
      reported.length = 0;
      expect(await quiet(false)).toEqual([]);
    });
  });

  it('keeps its model if the only other replica is in quarantine', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, quarantine } = await bothReady(stage);
      await quarantine('b');
      pool.avoid({ device: 'a', on: true });
      await stage.host.settle();
      expect(reported).toEqual([]);
    });
  });

  it('reloads its model after its owner’s pause', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, say } = await bothReady(stage);
      // In the order of a real session: first the pools with a replica there, then all pools.
      for (const on of [true, false]) {
        pool.avoid({ device: 'a', on });
        pool.draining({ device: 'a', on });
        await say('a', 8, { draining: on, avoided: on });
      }
      expect(reported).toEqual(['unload a', 'load a']);
    });
  });

  it('is given a model last while it is on battery, hot or in use', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, say } = await setUp(stage);
      await say('large', 8, { avoided: true });
      await say('small', 4);
      await pool.load({ device: undefined }, ASK);
      await pool.load({ device: undefined }, ASK);
      await stage.host.settle();
      expect(reported).toEqual(['load small', 'load large']);
    });
  });
});
