import { describe, expect, it } from 'vitest';

import type { GridCluster } from '#actors/grid-cluster.ts';
import { FoundModels } from '#actors/model-pool/found-models.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import { ModelsProtocol, type ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import { modelsRouterActor } from '#actors/model-pool/models-router.actor.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import type { Services } from '#actors/services.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { StoredModelRow } from '#store/stored-models.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

const HEADER = { contextLength: 512, weightBytes: 1, vocabularySize: 8 } as GgufHeader; // all that an estimate reads of it
const stored = (name: string, sha256: string): StoredModelRow => ({
  name, sha256, size: 7, chunks: 'c'.repeat(64), header: HEADER, adapter: null, contextSize: 4_096, source: 'here', createdAt: 1,
}); // prettier-ignore

interface Coordinator {
  readonly local: ModelsRef;
  readonly all: ModelsRef;
  /** The names that it knows itself, each with the first letter of its file's hash. */
  readonly names: () => Promise<string[]>;
}

/** @param others the coordinators that it can reach now */
function coordinator({ system }: Stage, id: string, store: ReturnType<typeof createMemoryStore>, others: () => ModelsRef[]): Coordinator {
  const retrying = <T>(work: () => Promise<T>): Promise<T> => work();
  const services = { log: logRecord(), store, retrying } as unknown as Services; // all that models of the grid ask for
  const local = system.spawn({ id, actor: modelsActor, restart: 'permanent', args: { services, pool: modelPoolActor } });
  const cluster = { others: () => new Map(others().map((one, n) => [`${n}`, one])) } as unknown as GridCluster; // jobs are not asked for
  const args = { cluster, local, foundModels: new FoundModels() };
  const all = system.spawn({ id: `${id}-router`, actor: modelsRouterActor, restart: 'permanent', args });
  const names = async (): Promise<string[]> =>
    (await local.names(undefined, { timeoutMs: 1_000 })).map(({ model }) => `${model.name} ${model.sha256[0]}`).sort();
  return { local, all, names };
}

describe('coordinators that cannot reach each other', () => {
  it('learn afterwards which models were removed or replaced', async () => {
    await withSystem(async (stage) => {
      const store = createMemoryStore();
      let isCut = false;
      const one = coordinator(stage, 'one', store, () => (isCut ? [] : [other.local]));
      const other: Coordinator = coordinator(stage, 'other', store, () => (isCut ? [] : [one.local]));
      const keep = async (row: StoredModelRow): Promise<void> => {
        await store.storeModel(row);
        one.all.stored(row);
      };
      for (const name of ['removed', 'replaced']) await keep(stored(name, 'a'.repeat(64)));
      await stage.host.advance(10_000);
      expect(await other.names()).toEqual(['removed a', 'replaced a']);
      isCut = true;
      await stage.host.advance(10_000);
      for (const name of ['removed', 'replaced']) {
        await store.removeStoredModel(name);
        one.all.removed(name);
      }
      await keep(stored('replaced', 'b'.repeat(64)));
      await stage.host.advance(1_000);
      isCut = false;
      await stage.host.advance(10_000);
      expect([await one.names(), await other.names()]).toEqual([['replaced b'], ['replaced b']]);
    });
  });

  it('resolve all names concurrently while one of them is frozen', async () => {
    await withSystem(async (stage) => {
      const frozen = defineActor({
        protocol: ModelsProtocol,
        start(context) {
          const silent = Object.fromEntries(ModelsProtocol.kinds.map((kind) => [kind, () => {}]));
          return { ...silent, find: () => context.answerLater(() => {}) } as unknown as Handlers<typeof ModelsProtocol>;
        },
      });
      const ref = stage.system.spawn({ id: 'frozen', actor: frozen, restart: 'permanent', args: undefined });
      const store = createMemoryStore();
      const names = ['a', 'b', 'c', 'd'];
      for (const name of names) await store.storeModel(stored(name, name.repeat(64)));
      const { all } = coordinator(stage, 'one', store, () => [ref]);
      await stage.host.settle();
      const found = Promise.all(names.map((name) => all.find(name, { timeoutMs: 5_000 })));
      await stage.host.advance(4_000);
      expect((await found).map((model) => model?.model.name)).toEqual(names);
    });
  });
});
