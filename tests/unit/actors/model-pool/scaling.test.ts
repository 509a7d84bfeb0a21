import { describe, expect, it } from 'vitest';

import { DeviceProtocol } from '#actors/device/device.protocol.ts';
import { GenerationProtocol, type GenerationRef } from '#actors/generation/generation.protocol.ts';
import { TIMES } from '#actors/model-pool/autoscale.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

const MODEL = { name: 'm', sha256: 'a'.repeat(64), size: 7, contextSize: 512 };
const DEVICES = ['a', 'b', 'c'];
/** Concurrent generations per device, and the load time of each device. */
const SLOTS = 4;
const LOAD_MS = 4_000;

function handlersOf<P extends Protocol>(protocol: P, some: Partial<Handlers<P>>): Handlers<P> {
  return { ...Object.fromEntries(protocol.kinds.map((kind) => [kind, () => {}])), ...some } as Handlers<P>;
}

interface Scene {
  readonly pool: ModelPoolRef;
  readonly reported: string[];
  /** Starts the given number of generations. Returns a function to end each. */
  readonly ask: (count: number) => GenerationRef[];
  readonly ready: () => Promise<string[]>;
}

/** A pool with devices that load slowly. The last one has too little memory for the model. */
async function setUp({ system, host }: Stage): Promise<Scene> {
  const reported: string[] = [];
  const store = { reputations: () => Promise.resolve([]) };
  const services = { log: logRecord(), store } as unknown as Services; // all that a pool of offered models asks for
  const args = { services, model: MODEL, known: () => ({ stored: null, offers: [] }), serving: new Map() };
  const pool = system.spawn({ id: 'pool', actor: modelPoolActor, restart: 'permanent', args });
  for (const device of DEVICES) {
    const actor = defineActor({
      protocol: DeviceProtocol,
      start: (context) =>
        handlersOf(DeviceProtocol, {
          loadModel() {
            reported.push(`load ${device}`);
            if (device === 'c') return void pool.state({ device, state: 'failed', memoryBytes: 0, reason: 'no room' });
            context.after(LOAD_MS, () => void pool.state({ device, state: 'ready', memoryBytes: 6 }));
          },
          unloadModel() {
            reported.push(`unload ${device}`);
            pool.state({ device, state: 'unloaded', memoryBytes: 0 });
          },
        }),
    });
    pool.offered({ device, ref: system.spawn({ id: device, actor, restart: 'temporary', args: undefined }), capacity: SLOTS });
  }
  let ids = 0;
  function ask(count: number): GenerationRef[] {
    return Array.from({ length: count }, () => {
      const generation = defineActor({
        protocol: GenerationProtocol,
        start(context) {
          let at: string | null = null;
          return handlersOf(GenerationProtocol, {
            replica: ({ device }) => void (at = device),
            cancel() {
              if (at === null) pool.abandon(context.self);
              else pool.release({ device: at, owner: context.self, tokens: 1 });
              context.stop();
            },
          });
        },
      });
      const owner = system.spawn({ id: `g-${++ids}`, actor: generation, restart: 'temporary', args: undefined });
      pool.acquire({ owner, key: 'key', scope: { tenant: 'default' }, exclude: [] });
      return owner;
    });
  }
  await host.settle();
  const ready = async (): Promise<string[]> => {
    const report = pool.report(undefined, { timeoutMs: 1_000 });
    await host.settle();
    return (await report).replicas.filter(({ state }) => state === 'ready').map(({ device }) => device);
  };
  return { pool, reported, ask, ready };
}

describe('replicas of a model', () => {
  it('scale up under a sustained queue where memory allows, and down by one after a quiet period', async () => {
    await withSystem(async (stage) => {
      const { reported, ask, ready } = await setUp(stage);
      const generations = ask(3 * SLOTS + 1);
      await stage.host.advance(LOAD_MS + 100);
      expect(await ready()).toEqual(['a']);
      await stage.host.advance(TIMES.growAfterMs + TIMES.waitMs);
      expect(reported).toEqual(['load a', 'load b']);
      await stage.host.advance(LOAD_MS + TIMES.growAfterMs + TIMES.waitMs);
      // The third device has too little memory. The queue keeps waiting, and no request fails.
      expect(await ready()).toEqual(['a', 'b']);
      expect(reported).toEqual(['load a', 'load b', 'load c']);

      for (const generation of generations) generation.cancel();
      await stage.host.advance(TIMES.shrinkAfterMs - 10_000);
      expect(await ready()).toEqual(['a', 'b']);
      await stage.host.advance(15_000);
      expect(await ready()).toHaveLength(1);
      await stage.host.advance(2 * TIMES.shrinkAfterMs);
      expect(await ready()).toHaveLength(1);
    });
  });

  it('that are surplus are unloaded only when idle', async () => {
    await withSystem(async (stage) => {
      const { reported, ask, ready } = await setUp(stage);
      const generations = ask(2 * SLOTS + 1);
      await stage.host.advance(2 * LOAD_MS + 2 * (TIMES.growAfterMs + TIMES.waitMs));
      expect(await ready()).toEqual(['a', 'b']);
      // The first began on a, the others when b was there.
      const [ofA, ofB] = [generations[0], generations[SLOTS + 1]];
      for (const generation of generations) if (generation !== ofA && generation !== ofB) generation.cancel();
      await stage.host.advance(TIMES.shrinkAfterMs + 10_000);
      expect(reported.filter((word) => word.startsWith('unload'))).toEqual([]);
      // New requests go to the remaining replica, so that the other can be unloaded.
      const [newer] = ask(1);
      await stage.host.advance(10);
      ofB?.cancel();
      await stage.host.advance(10);
      expect(reported.filter((word) => word.startsWith('unload'))).toEqual(['unload b']);
      expect(await ready()).toEqual(['a']);
      ofA?.cancel();
      newer?.cancel();
      await stage.host.advance(2 * TIMES.shrinkAfterMs);
      expect(await ready()).toEqual(['a']);
    });
  });

  it('are not changed by bursts that are shorter than a load', async () => {
    await withSystem(async (stage) => {
      const { reported, ask } = await setUp(stage);
      for (const generation of ask(1)) {
        await stage.host.advance(LOAD_MS + 1);
        generation.cancel();
      }
      for (let n = 0; n < 20; n++) {
        const burst = ask(3 * SLOTS);
        await stage.host.advance(1_000);
        for (const generation of burst) generation.cancel();
        await stage.host.advance(2_000);
      }
      expect(reported).toEqual(['load a']);
    });
  });
});
