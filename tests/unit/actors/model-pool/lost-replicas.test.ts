import { describe, expect, it } from 'vitest';

import { DeviceProtocol, type DeviceRef } from '#actors/device/device.protocol.ts';
import { GenerationProtocol, type GenerationRef } from '#actors/generation/generation.protocol.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

import { heldDevice, setUp as setUpGenerations } from '../generation/scene.ts';

const MODEL = { name: 'm', sha256: 'a'.repeat(64), size: 7, contextSize: 512 };

interface Scene {
  readonly pool: ModelPoolRef;
  /** Loads so far. */
  readonly loads: () => number;
  readonly unloads: () => number;
  /** Starts a session, which offers the model unless it was downloaded after the agent started. Returns a function that ends it. */
  readonly connect: (offers?: boolean) => Promise<() => Promise<void>>;
}

async function setUp({ system, host }: Stage): Promise<Scene> {
  const services = { log: logRecord(), store: { reputations: () => Promise.resolve([]) } } as unknown as Services; // all that a pool of offered models asks for
  const args = { services, model: MODEL, known: () => ({ stored: null, offers: [] }), serving: new Map() };
  const pool = system.spawn({ id: 'pool', actor: modelPoolActor, restart: 'permanent', args });
  let loads = 0;
  let unloads = 0;
  let sessions = 0;
  const actor = defineActor({
    protocol: DeviceProtocol,
    start: (context) =>
      ({
        ...Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, () => {}])),
        loadModel() {
          loads += 1;
          pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
        },
        unloadModel: () => void (unloads += 1),
        closed: () => context.stop(),
      }) as unknown as Handlers<typeof DeviceProtocol>,
  });
  return {
    pool,
    loads: () => loads,
    unloads: () => unloads,
    async connect(offers = true) {
      const ref: DeviceRef = system.spawn({ id: `a-${++sessions}`, actor, restart: 'temporary', args: undefined });
      pool.back({ device: 'a', ref, capacity: 1 });
      if (offers) pool.offered({ device: 'a', ref, capacity: 2 });
      await host.settle();
      return async () => {
        ref.closed('lost');
        await host.settle();
      };
    },
  };
}

describe('a replica that was lost', () => {
  it('is reloaded as soon as its machine returns', async () => {
    await withSystem(async (stage) => {
      const { pool, loads, connect } = await setUp(stage);
      const leave = await connect();
      expect(loads()).toBe(0);
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      await leave();
      await connect();
      expect(loads()).toBe(1);
      // A new session may come before the end of the old one is known.
      await connect();
      expect(loads()).toBe(2);
    });
  });

  it('is reloaded even if its machine does not offer models downloaded since its agent started', async () => {
    await withSystem(async (stage) => {
      const { pool, loads, connect } = await setUp(stage);
      const leave = await connect();
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      await leave();
      const leaveAgain = await connect(false);
      expect(loads()).toBe(1);
      await connect(false);
      expect(loads()).toBe(2);
      await leaveAgain();
      expect((await pool.report(undefined, { timeoutMs: 1_000 })).replicas).toMatchObject([{ device: 'a', state: 'ready' }]);
    });
  });

  it('is not reloaded if it was about to be unloaded', async () => {
    await withSystem(async (stage) => {
      const { pool, loads, connect } = await setUp(stage);
      const leave = await connect();
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      pool.draining({ device: 'a', on: true });
      await stage.host.settle();
      await leave();
      await connect();
      expect(loads()).toBe(0);
    });
  });

  it('is not reloaded if an operator unloads the model meanwhile', async () => {
    await withSystem(async (stage) => {
      const { pool, loads, unloads, connect } = await setUp(stage);
      const unload = async (device?: string): Promise<void> => {
        await pool.unload({ device }, { timeoutMs: 1_000 });
        await stage.host.advance(60_000);
      };
      const leave = await connect();
      pool.state({ device: 'a', state: 'downloading', memoryBytes: 0 });
      await unload('a');
      expect(unloads()).toBe(1);
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      pool.state({ device: 'a', state: 'failed', memoryBytes: 0, reason: 'killed' });
      await unload();
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      await leave();
      await unload('a');
      await connect();
      expect(loads()).toBe(0);
    });
  });

  it('is reloaded with backoff after its host dies, and finally only on request', async () => {
    await withSystem(async (stage) => {
      const { pool, loads, connect } = await setUp(stage);
      await connect();
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      const waits: number[] = [];
      for (let deaths = 0; deaths < 10; deaths++) {
        const before = loads();
        pool.state({ device: 'a', state: 'failed', memoryBytes: 0, reason: 'killed' });
        let waited = 0;
        for (; loads() === before && waited < 60_000; waited += 250) await stage.host.advance(250);
        waits.push(waited);
      }
      expect(waits.slice(0, 8)).toEqual([250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 60_000]);
    });
  });
});

describe('a request that finds no replica', () => {
  it('does not restart a load that an operator stopped', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUpGenerations(stage, [device]);
      play.pool.state({ device: 'a', state: 'downloading', memoryBytes: 0 });
      const answer = play.ask(1);
      await stage.host.settle();
      await play.pool.unload({ device: undefined }, { timeoutMs: 1_000 });
      play.pool.state({ device: 'a', state: 'unloaded', memoryBytes: 0 });
      await stage.host.settle();
      expect(answer.result).toMatch(/^failed: UNREACHABLE/);
      const { replicas } = await play.pool.report(undefined, { timeoutMs: 1_000 });
      expect(replicas).toMatchObject([{ device: 'a', state: 'offered' }]);
    });
  });

  it('learns whether the model never ran or may return', async () => {
    await withSystem(async (stage) => {
      const { pool, connect } = await setUp(stage);
      const codes: string[] = [];
      const asker = defineActor({
        protocol: GenerationProtocol,
        start: () =>
          ({
            ...Object.fromEntries(GenerationProtocol.kinds.map((kind) => [kind, () => {}])),
            noReplica: ({ code }) => void codes.push(code),
          }) as Handlers<typeof GenerationProtocol>,
      });
      const owner = stage.system.spawn({ id: 'asker', actor: asker, restart: 'temporary', args: undefined });
      const ask = async (): Promise<void> => {
        pool.acquire({ owner, key: 'k', scope: { tenant: 'default' }, exclude: [] });
        await stage.host.settle();
      };
      await ask();
      await connect();
      pool.state({ device: 'a', state: 'failed', memoryBytes: 0, reason: 'it does not fit' });
      await ask();
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      pool.state({ device: 'a', state: 'loading', memoryBytes: 6 });
      pool.state({ device: 'a', state: 'failed', memoryBytes: 0, reason: 'somebody needs the memory' });
      await ask();
      expect(codes).toEqual(['UNREACHABLE', 'MODEL_FAILED', 'UNREACHABLE']);
    });
  });

  it('does not free a slot of the new session when a completion leaves the old one', async () => {
    await withSystem(async (stage) => {
      const { pool, connect } = await setUp(stage);
      const asker = defineActor({
        protocol: GenerationProtocol,
        start: () =>
          Object.fromEntries(GenerationProtocol.kinds.map((kind) => [kind, () => {}])) as unknown as Handlers<typeof GenerationProtocol>,
      });
      const [before, after] = [1, 2].map((n) =>
        stage.system.spawn({ id: `asker-${n}`, actor: asker, restart: 'temporary', args: undefined }),
      ) as [GenerationRef, GenerationRef];
      await connect();
      pool.state({ device: 'a', state: 'ready', memoryBytes: 6 });
      pool.acquire({ owner: before, key: 'k', scope: { tenant: 'default' }, exclude: [] });
      await connect();
      pool.acquire({ owner: after, key: 'k', scope: { tenant: 'default' }, exclude: [] });
      pool.release({ device: 'a', owner: before, tokens: 1 });
      await stage.host.settle();
      expect((await pool.report(undefined, { timeoutMs: 1_000 })).replicas).toMatchObject([{ device: 'a', active: 1 }]);
    });
  });
});
