import { describe, expect, it } from 'vitest';

import { DeviceProtocol, type DeviceRef } from '#actors/device/device.protocol.ts';
import { FoundModels } from '#actors/model-pool/found-models.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { FoundModel, ModelsRef, OfferedModel } from '#actors/model-pool/model-pool.protocol.ts';
import { modelsRouterActor } from '#actors/model-pool/models-router.actor.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import type { Services } from '#actors/services.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import type { StoredModelRow } from '#store/stored-models.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';
import { logRecord } from '#tests/support/log-record.ts';

const ASK = { timeoutMs: 1_000 };

interface Scene {
  readonly models: ModelsRef;
  /** Those of this coordinator alone. */
  readonly local: ModelsRef;
  readonly foundModels: FoundModels;
  /** A session of the only machine begins, with this file. */
  readonly offer: (sha256: string, name?: string, more?: Partial<OfferedModel>) => Promise<void>;
  /** A session of the only machine begins, which has this model in its cache. */
  readonly connect: (cached: string) => Promise<void>;
  readonly leave: () => Promise<void>;
  /** The addresses in the cache. */
  readonly addresses: () => number;
}

/** The models of a coordinator beside these others. */
async function setUp({ system, host }: Stage, others = new Map()): Promise<Scene> {
  const retrying = <T>(work: () => Promise<T>): Promise<T> => work();
  const services = { log: logRecord(), store: createMemoryStore(), retrying } as unknown as Services; // all that models offered by devices ask for
  const foundModels = new FoundModels();
  const local = system.spawn({
    id: 'models',
    actor: modelsActor,
    restart: 'permanent',
    args: { services, pool: modelPoolActor, foundModels },
  });
  const cluster = { tellJob() {}, askJob: () => Promise.reject(new Error('there are no jobs')), others: () => others };
  const args = { cluster, local, foundModels };
  const models = system.spawn({ id: 'router', actor: modelsRouterActor, restart: 'permanent', args });
  const actor = defineActor({
    protocol: DeviceProtocol,
    start: (context) =>
      ({
        ...Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, () => {}])),
        closed: () => context.stop(),
      }) as unknown as Handlers<typeof DeviceProtocol>,
  });
  let session: DeviceRef | undefined;
  const leave = async (): Promise<void> => {
    session?.closed('lost');
    await host.settle();
  };
  return {
    models,
    local,
    foundModels,
    async offer(sha256, name = 'foo', more = {}) {
      await leave();
      session = system.spawn({ actor, restart: 'temporary', args: undefined });
      models.offered({ device: 'one', ref: session, models: [{ name, sha256, size: 7, contextSize: 512, ...more }] });
      await host.settle();
    },
    async connect(cached) {
      await leave();
      session = system.spawn({ actor, restart: 'temporary', args: undefined });
      const machine = { device: 'one', name: 'one', memoryBytes: 2 ** 33, gpuBytes: 0, capacity: 1, draining: false, avoided: false };
      local.serving({ ...machine, ref: session, cachedModels: [cached] });
      await host.settle();
    },
    leave,
    addresses: () => system.inspect().children.find(({ path }) => path === '/router')?.children.length ?? 0,
  };
}

it('a cached file is a replica of a stored model, and never a model of its own', async () => {
  await withSystem(async (stage) => {
    const { local, connect } = await setUp(stage);
    const header = inventHeader();
    const row = { name: 'foo', sha256: 'ab'.repeat(32), size: 7, contextSize: 512, header, adapter: null, createdAt: 1 } as StoredModelRow;
    async function replicas(): Promise<string[][]> {
      const reports = local.list(undefined, ASK);
      await stage.host.settle();
      return (await reports).map((report) => report.replicas.map(({ device }) => device));
    }
    await connect(row.sha256);
    expect(await replicas()).toEqual([]);
    local.stored(row);
    expect(await replicas()).toEqual([['one']]);
    await connect(row.sha256);
    expect(await replicas()).toEqual([['one']]);
    local.removed('foo');
    await connect(row.sha256);
    expect(await replicas()).toEqual([]);
  });
});

it('a model is not reported as missing if its device arrives while a silent coordinator is asked', async () => {
  await withSystem(async (stage) => {
    const timeout = Promise.withResolvers<never>();
    const { models, offer } = await setUp(stage, new Map([['silent', { find: () => timeout.promise }]]));
    const before = models.find('foo', ASK);
    await stage.host.settle();
    await offer('a'.repeat(64));
    const after = models.find('foo', ASK);
    await stage.host.settle();
    timeout.reject(new Error('no answer'));
    expect(await Promise.all([before, after])).toMatchObject([{ model: { name: 'foo' } }, { model: { name: 'foo' } }]);
  });
});

describe('the address of a model', () => {
  it('differs for files whose hashes share a prefix', async () => {
    await withSystem(async (stage) => {
      const { models, offer } = await setUp(stage);
      for (const last of ['0', '1']) {
        await offer(`abcdef12${last.padStart(56, '0')}`);
        const [found] = await models.names(undefined, ASK);
        expect(found?.model.sha256.at(-1)).toBe(last);
      }
    });
  });

  it('may contain a slash', async () => {
    await withSystem(async (stage) => {
      const { models, offer } = await setUp(stage);
      for (const name of ['meta-llama/Llama-3.1-8B', '/', '$1']) {
        await offer('a'.repeat(64), name);
        expect((await models.find(name, ASK))?.model.name).toBe(name);
      }
    });
  });

  it('still reaches its machines after its pool crashed', async () => {
    await withSystem(async (stage) => {
      const { models, local, offer } = await setUp(stage);
      await offer('a'.repeat(64));
      (await local.find('foo', ASK))?.pool.offered(null as never);
      await stage.host.advance(1_000);
      expect(stage.takeCrashes()).toMatchObject([{ path: '/models/1.foo', outcome: 'restart' }]);
      const report = await (await models.find('foo', ASK))?.pool.report(undefined, ASK);
      expect(report?.replicas).toMatchObject([{ device: 'one', state: 'offered' }]);
    });
  });

  it('is removed once no device has the file, but not during a short disconnection', async () => {
    await withSystem(async (stage) => {
      const { models, offer, leave, addresses } = await setUp(stage);
      for (const first of ['a', 'b', 'c']) {
        await offer(first.repeat(64));
        await models.names(undefined, ASK);
      }
      expect(addresses()).toBe(3);
      await leave();
      await stage.host.advance(60_000);
      await offer('c'.repeat(64));
      await stage.host.advance(600_000);
      expect(addresses()).toBe(1);
      const found = await models.find('foo', ASK);
      expect((await found?.pool.report(undefined, ASK))?.model.sha256).toBe('c'.repeat(64));
      await leave();
      await stage.host.advance(1_800_000);
      expect(addresses()).toBe(0);
    });
  });
});

it('a lookup from before the start of a server is not reused', async () => {
  await withSystem(async (stage) => {
    const { foundModels, offer } = await setUp(stage);
    foundModels.remember('foo', { model: { name: 'foo' } } as FoundModel, 0);
    await offer('a'.repeat(64), 'foo', { replica: { job: 'job', startMs: 1 } });
    expect(foundModels.find('foo', 0)).toBeUndefined();
  });
});
