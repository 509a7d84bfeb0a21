import { describe, expect, it } from 'vitest';

import { DeviceProtocol, type LoadOrder } from '#actors/device/device.protocol.ts';
import type { ModelNeed } from '#actors/services/models/model-need.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import type { Services } from '#actors/services.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { StoredModelRow } from '#store/stored-models.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

const ASK = { timeoutMs: 1_000 };
const OLD = 'a'.repeat(64);
const NEW = 'b'.repeat(64);
const SHAPE = { layers: 2, heads: 4, keyValueHeads: 4, width: 64, keyLength: 16, valueLength: 16 };
const HEADER = { contextLength: 8_192, attention: SHAPE, weightBytes: 1, vocabularySize: 8 } as GgufHeader; // all that an estimate reads of it

const stored = (sha256: string, contextSize: number | null = null): StoredModelRow => ({
  name: 'x', sha256, size: 7, chunks: 'c'.repeat(64), header: HEADER, adapter: null, contextSize, source: 'here', createdAt: 1,
}); // prettier-ignore

interface Scene {
  readonly models: ModelsRef;
  readonly reported: string[];
  /** Bytes and layers of each load. */
  readonly needed: [bytes: number, layers: number | undefined][];
  /** Starts a session with a file called x. Returns a function that ends it. */
  readonly connect: (
    device: string,
    sha256: string,
    need?: Partial<ModelNeed & { size: number; name: string }>,
  ) => Promise<() => Promise<void>>;
  /** The names, each with the first letter of its file's hash. */
  readonly names: () => Promise<string[]>;
}

async function setUp({ system, host }: Stage): Promise<Scene> {
  const reported: string[] = [];
  const needed: Scene['needed'] = [];
  const retrying = <T>(work: () => Promise<T>): Promise<T> => work();
  const services = { log: logRecord(), store: createMemoryStore(), retrying } as unknown as Services; // all that models offered by devices ask for
  const models = system.spawn({ id: 'models', actor: modelsActor, restart: 'permanent', args: { services, pool: modelPoolActor } });
  let sessions = 0;
  return {
    models,
    reported,
    needed,
    async connect(device, sha256, need = {}) {
      const actor = defineActor({
        protocol: DeviceProtocol,
        start: (context) =>
          ({
            ...Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, () => {}])),
            loadModel(order: LoadOrder) {
              reported.push(`${device} load ${order.sha256[0]}`);
              needed.push([order.needsBytes, order.layers]);
              order.pool.state({ device, state: 'ready', memoryBytes: 6 });
            },
            unloadModel: () => void reported.push(`${device} unload`),
            closed: () => context.stop(),
          }) as unknown as Handlers<typeof DeviceProtocol>,
      });
      const ref = system.spawn({ id: `${device}-${++sessions}`, actor, restart: 'temporary', args: undefined });
      models.offered({ device, ref, models: [{ name: 'x', sha256, size: 7, contextSize: 512, ...need }] });
      await host.settle();
      return async () => {
        ref.closed('lost');
        await host.settle();
      };
    },
    async names() {
      const names = await models.names(undefined, ASK);
      return names.map(({ model }) => `${model.name} ${model.sha256[0]}`).sort();
    },
  };
}

describe('the name of a model', () => {
  it('resolves to the stored file, and devices with a different file report which', async () => {
    await withSystem(async (stage) => {
      const { models, reported, connect, names } = await setUp(stage);
      models.stored(stored(OLD));
      await connect('one', OLD);
      models.removed('x');
      await (await models.find('x', ASK))?.pool.load({ device: undefined }, ASK);
      await stage.host.settle();
      expect(await names()).toEqual(['x a']);
      models.stored(stored(NEW));
      await stage.host.settle();
      expect(await names()).toEqual(['x b', `x@${OLD.slice(0, 8)} a`]);
      expect(reported).toEqual(['one load a', 'one unload']);
      await (await models.find(`x@${OLD.slice(0, 8)}`, ASK))?.pool.load({ device: undefined }, ASK);
      await stage.host.settle();
      expect(reported.at(-1)).toBe('one load a');
    });
  });

  it('keeps its creation time when devices join and after a restart', async () => {
    await withSystem(async (stage) => {
      const { models, connect } = await setUp(stage);
      models.stored(stored(OLD));
      const age = async (): Promise<number | undefined> => (await models.find('x', ASK))?.createdAt;
      expect(await age()).toBe(1);
      await connect('one', OLD);
      expect(await age()).toBe(1);
    });
  });

  it('resolves to the new file once the only or last device with the old file changes it', async () => {
    await withSystem(async (stage) => {
      const { connect, names } = await setUp(stage);
      await connect('one', OLD);
      // Its newer session may be here before the end of the older one.
      await connect('one', NEW);
      expect(await names()).toEqual(['x b']);
      const leave = await connect('two', OLD);
      expect(await names()).toEqual(['x b', `x@${OLD.slice(0, 8)} a`]);
      await connect('one', OLD);
      expect(await names()).toEqual(['x a']);
      await leave();
      await connect('two', NEW);
      expect(await names()).toEqual(['x a', `x@${NEW.slice(0, 8)} b`]);
    });
  });

  it('is ambiguous while devices offer different files, unless the grid stores one', async () => {
    await withSystem(async (stage) => {
      const { models, connect } = await setUp(stage);
      const fixedNameOf = async (name: string): Promise<string | undefined> => (await models.find(name, ASK))?.fixedName;
      const hashed = `x@${OLD.slice(0, 8)}`;
      await connect('one', OLD);
      const leave = await connect('two', NEW);
      expect([await fixedNameOf('x'), await fixedNameOf(hashed)]).toEqual([hashed, undefined]);
      await leave();
      expect(await fixedNameOf('x')).toBeUndefined();
      await connect('two', NEW);
      models.stored(stored(OLD));
      expect(await fixedNameOf('x')).toBeUndefined();
    });
  });

  it('is ambiguous if another file has taken it', async () => {
    await withSystem(async (stage) => {
      const { models, connect, names } = await setUp(stage);
      const leave = await connect('one', OLD);
      await leave();
      await connect('two', NEW);
      await stage.host.advance(3_600_000);
      expect([await names(), (await models.find('x', ASK))?.fixedName]).toEqual([['x b'], `x@${NEW.slice(0, 8)}`]);
    });
  });

  it('is ambiguous for an offered model if another has it without the tag latest, and is never a reserved one', async () => {
    await withSystem(async (stage) => {
      const { models, connect, names } = await setUp(stage);
      await connect('one', NEW, { name: 'x:latest' });
      await connect('two', NEW, { name: 'pulls' });
      models.stored(stored(OLD));
      expect(await names()).toEqual(['pulls@bbbbbbbb b', 'x a', 'x:latest b']);
      const found = await Promise.all(['x', 'x:latest'].map((name) => models.find(name, ASK)));
      expect(found.map((one) => one?.fixedName)).toEqual([undefined, 'x:latest@bbbbbbbb']);
    });
  });

  it('stays, as an ambiguous one, if the first of two upstreams has gone', async () => {
    await withSystem(async (stage) => {
      const { models, connect, names } = await setUp(stage);
      const leave = await connect('one', OLD, { size: UPSTREAM_SIZE });
      await connect('two', NEW, { size: UPSTREAM_SIZE });
      await leave();
      await stage.host.advance(3_600_000);
      expect([await names(), (await models.find('x', ASK))?.fixedName]).toEqual([['x b'], `x@${NEW.slice(0, 8)}`]);
    });
  });

  it('is removed with the last device that had the file, but not during a short disconnection', async () => {
    await withSystem(async (stage) => {
      const { models, connect, names } = await setUp(stage);
      const leave = await connect('one', OLD);
      await leave();
      await stage.host.advance(240_000);
      expect(await names()).toEqual(['x a']);
      const leaveAgain = await connect('one', OLD);
      await stage.host.advance(3_600_000);
      expect(await names()).toEqual(['x a']);
      await leaveAgain();
      await stage.host.advance(660_000);
      expect(await names()).toEqual([]);
      models.stored(stored(OLD));
      models.removed('x');
      await stage.host.settle();
      expect(await names()).toEqual([]);
    });
  });

  it('is gone at once when its file is removed, also while a replica is loaded', async () => {
    await withSystem(async (stage) => {
      const { models, reported, connect, names } = await setUp(stage);
      await connect('one', OLD);
      await (await models.find('x', ASK))?.pool.load({ device: undefined }, ASK);
      models.stored(stored(OLD));
      // From here on the device has only the copy that it loaded.
      await connect('one', NEW);
      await stage.host.settle();
      models.removed('x');
      await stage.host.settle();
      expect(await names()).not.toContain('x a');
      expect(reported.at(-1)).toBe('one unload');
    });
  });

  it('resolves to the same file with another context size on request', async () => {
    await withSystem(async (stage) => {
      const { models, reported, connect } = await setUp(stage);
      const found = async (): Promise<{ contextSize: number; needsBytes: number }> => {
        const pool = (await models.find('x', ASK))?.pool;
        const { model, needsBytes } = (await pool?.report(undefined, ASK)) ?? {};
        return { contextSize: model?.contextSize ?? 0, needsBytes: needsBytes ?? 0 };
      };
      await connect('one', OLD);
      await (await models.find('x', ASK))?.pool.load({ device: undefined }, ASK);
      // A device that only offers the file changes nothing for its users.
      models.stored(stored(OLD));
      const before = await found();
      expect([before.contextSize, reported]).toEqual([512, ['one load a']]);
      models.stored(stored(OLD, 8_192));
      await stage.host.settle();
      const after = await found();
      expect([after.contextSize, reported]).toEqual([8_192, ['one load a', 'one unload']]);
      // Per token of context: the cache of four sequences, and the attention mask of one batch.
      expect(after.needsBytes - before.needsBytes).toBe((8_192 - 512) * (2 * 4 * 32 * 2 * 4 + 512 * 2));
    });
  });

  it('includes the file’s memory requirement, which exceeds its size', async () => {
    await withSystem(async (stage) => {
      const { models, needed, connect } = await setUp(stage);
      const leave = await connect('one', OLD, { needsBytes: 90, layers: 3 });
      const load = async (): Promise<void> => {
        await (await models.find('x', ASK))?.pool.load({ device: undefined }, ASK);
        await stage.host.settle();
      };
      await load();
      await leave();
      // Without an estimate, the file size counts.
      await connect('two', OLD);
      await load();
      expect(needed).toEqual([
        [90, 3],
        [7, undefined],
      ]);
    });
  });
});
