import { describe, expect, it } from 'vitest';

import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import { DeviceProtocol, type DeviceRef } from '#actors/device/device.protocol.ts';
import { GenerationProtocol, type GenerationRef } from '#actors/generation/generation.protocol.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelPoolRef, ServingDevice } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

const MODEL = { name: 'm', sha256: 'a'.repeat(64), size: 7, contextSize: 512 };

function handlersOf<P extends Protocol>(protocol: P, some: Partial<Handlers<P>>): Handlers<P> {
  return { ...Object.fromEntries(protocol.kinds.map((kind) => [kind, () => {}])), ...some } as Handlers<P>;
}

/** A pool whose devices record their messages and load at once. */
async function setUp(
  { system, host }: Stage,
  devices = ['a'],
): Promise<{ pool: ModelPoolRef; reported: string[]; ask: () => GenerationRef }> {
  const reported: string[] = [];
  // The only query that a pool of offered models makes. No device is in quarantine.
  const services = { log: logRecord(), store: { reputations: () => Promise.resolve([]) } } as unknown as Services;
  const serving = new Map<string, ServingDevice>();
  const args = { services, model: MODEL, known: () => ({ stored: null, offers: [] }), serving };
  const pool = system.spawn({ id: 'pool', actor: modelPoolActor, restart: 'permanent', args });
  const actor = defineActor({
    protocol: DeviceProtocol,
    start: (_context, device: string) =>
      handlersOf(DeviceProtocol, {
        loadModel({ needsBytes }) {
          reported.push(`load ${needsBytes}`);
          pool.state({ device, state: 'ready', memoryBytes: 6 });
        },
        unloadModel() {
          reported.push('unload');
          pool.state({ device, state: 'unloaded', memoryBytes: 0 });
        },
        keepModel: () => void reported.push('keep'),
      }),
  });
  for (const device of devices) {
    const ref: DeviceRef = system.spawn({ id: device, actor, restart: 'temporary', args: device });
    serving.set(device, { device, name: device, ref, memoryBytes: 8, gpuBytes: 0, capacity: 2, draining: false, avoided: false });
    pool.offered({ device, ref, capacity: 2 });
  }
  let ids = 0;
  const ask = (): GenerationRef => {
    const generation = defineActor({
      protocol: GenerationProtocol,
      start: (context) =>
        handlersOf(GenerationProtocol, {
          replica: () => void reported.push('replica'),
          cancel() {
            pool.release({ device: 'a', owner: context.self, tokens: 1 });
            context.stop();
          },
        }),
    });
    const owner = system.spawn({ id: `g-${++ids}`, actor: generation, restart: 'temporary', args: undefined });
    pool.acquire({ owner, key: 'key', scope: { tenant: 'default' }, exclude: [] });
    return owner;
  };
  await host.settle();
  return { pool, reported, ask };
}

describe('a model whose memory is needed', () => {
  it('stays while busy, is unloaded when idle, and is reloaded on request', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, ask } = await setUp(stage);
      const generation = ask();
      await stage.host.settle();
      pool.makeRoom({ device: 'a' });
      await stage.host.settle();
      generation.cancel();
      await stage.host.settle();
      pool.makeRoom({ device: 'a' });
      await stage.host.settle();
      expect(reported.splice(0)).toEqual(['load 7', 'replica', 'keep', 'unload']);
      ask();
      await stage.host.settle();
      expect(reported).toEqual(['load 7', 'replica']);
    });
  });

  it('is unloaded even if its pool has crashed since the load', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, ask } = await setUp(stage);
      ask();
      await stage.host.settle();
      pool.offered(null as never);
      await stage.host.advance(1_000);
      expect(stage.takeCrashes()).toHaveLength(1);
      reported.length = 0;
      pool.makeRoom({ device: 'a' });
      await stage.host.settle();
      expect(reported).toEqual(['unload']);
    });
  });

  it('is unloaded after half an hour without requests', async () => {
    await withSystem(async (stage) => {
      const { reported, ask } = await setUp(stage);
      const generation = ask();
      await stage.host.settle();
      await stage.host.advance(60 * 60_000);
      expect(reported).not.toContain('unload');
      generation.cancel();
      await stage.host.advance(29 * 60_000);
      expect(reported).not.toContain('unload');
      await stage.host.advance(5 * 60_000);
      expect(reported).toEqual(['load 7', 'replica', 'unload']);
    });
  });

  it('is unloaded from a reclaimed machine once its completions have left', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, ask } = await setUp(stage);
      const generation = ask();
      await stage.host.settle();
      pool.draining({ device: 'a', on: true });
      await stage.host.settle();
      expect(reported).not.toContain('unload');
      generation.cancel();
      await stage.host.settle();
      expect(reported).toEqual(['load 7', 'replica', 'unload']);
    });
  });

  it('is unloaded after its last completion once its file has been replaced', async () => {
    await withSystem(async (stage) => {
      const { pool, reported, ask } = await setUp(stage);
      const generation = ask();
      await stage.host.settle();
      pool.close({ successor: null });
      pool.draining({ device: 'a', on: false });
      await stage.host.settle();
      generation.cancel();
      await stage.host.settle();
      expect(reported).toEqual(['load 7', 'replica', 'unload']);
    });
  });
});

describe('a model that is kept loaded', () => {
  it('loads without a request, stays while idle and when its memory is wanted, and goes once the setting is off', async () => {
    await withSystem(async (stage) => {
      const { pool, reported } = await setUp(stage);
      pool.configured({ ...DEFAULT_SETTINGS, keepLoaded: true });
      await stage.host.advance(35 * 60_000);
      pool.makeRoom({ device: 'a' });
      await expect(pool.unload({ device: undefined }, { timeoutMs: 1_000 })).rejects.toMatchObject({ code: 'CONFLICT' });
      expect(reported).toEqual(['load 7', 'keep']);
      pool.configured(DEFAULT_SETTINGS);
      await stage.host.advance(60_000);
      expect(reported).toEqual(['load 7', 'keep', 'unload']);
    });
  });

  it('has its minimum of replicas while idle, as far as there are devices', async () => {
    await withSystem(async (stage) => {
      const { pool, reported } = await setUp(stage, ['a', 'b', 'c', 'd']);
      const ordersAt = async (minReplicas: number): Promise<string[]> => {
        pool.configured({ ...DEFAULT_SETTINGS, keepLoaded: true, minReplicas });
        await stage.host.advance(35 * 60_000);
        return reported.splice(0);
      };
      expect(await ordersAt(3)).toEqual(['load 7', 'load 7', 'load 7']);
      expect(await ordersAt(30)).toEqual(['load 7']);
      expect(await ordersAt(2)).toEqual(['unload', 'unload']);
    });
  });

  it('still leaves a machine whose user is back, and returns afterwards', async () => {
    await withSystem(async (stage) => {
      const { pool, reported } = await setUp(stage);
      pool.configured({ ...DEFAULT_SETTINGS, keepLoaded: true });
      await stage.host.advance(2_000);
      pool.avoid({ device: 'a', on: true });
      await stage.host.advance(180_000);
      expect(reported).toEqual(['load 7', 'unload']);
      pool.avoid({ device: 'a', on: false });
      await stage.host.advance(2_000);
      expect(reported).toEqual(['load 7', 'unload', 'load 7']);
    });
  });
});

it('a replica that was loaded with fewer sequences gets no more requests than that', async () => {
  await withSystem(async (stage) => {
    const { pool, reported, ask } = await setUp(stage);
    pool.state({ device: 'a', state: 'ready', memoryBytes: 6, sequences: 1 });
    ask();
    ask();
    await stage.host.settle();
    expect(reported).toEqual(['replica']);
  });
});
