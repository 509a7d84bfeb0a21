import { describe, expect, it } from 'vitest';

import { DeviceModels } from '#actors/device/models/device-models.ts';
import { needOf } from '#actors/services/models/model-need.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import { type Capabilities, ToAgent } from '#contract/agent/agent-link.ts';
import { largeBatchesOf } from '#contract/gguf/memory-estimate.ts';
import { DEFAULT_SETTINGS, type ModelSettings } from '#contract/inference/model-settings.ts';
import type { StoredModelRow } from '#store/stored-models.ts';
import { inventHeader } from '#tests/support/gguf/invented-header.ts';

import { VITALS } from './scene.ts';

const MIB = 1024 ** 2;
const GIB = 1024 ** 3;
const sha256 = 'a'.repeat(64);
/** 4,960 MiB, and 4 GiB for each sequence. */
const MODEL = { name: 'x', sha256, size: 1, contextSize: 32_768 };
const STORED = { header: inventHeader(), adapter: null } as StoredModelRow; // all that an estimate reads of it

function device(memoryGib: number, gpuGibs: readonly number[], more: object = {}) {
  const sent: ToAgent[] = [];
  const reported: string[] = [];
  const seen = {
    now: 0,
    get taken() {
      const { main, gpus: cards, models: claims } = models.ledger;
      return {
        memoryMiB: main.modelsMiB,
        vramMiB: cards.map(({ modelsMiB }) => modelsMiB),
        holders: claims.map(({ model }) => model?.words),
      };
    },
  };
  const gpus = gpuGibs.map((gib) => ({ memoryBytes: gib * GIB, engine: 'cuda' }));
  const capabilities = {
    memoryBytes: memoryGib * GIB,
    kinds: ['inference'],
    gpus,
    sequences: 4,
    ...more,
  } as unknown as Capabilities; // all that is read of them
  const models: DeviceModels = new DeviceModels({
    device: 'one',
    capabilities,
    command: (message) => sent.push(ToAgent.parse(message)) > 0,
    vitals: VITALS,
    found() {},
    now: () => seen.now,
  });
  /** Each call is an order from another pool. */
  function load(settings: Partial<ModelSettings> = {}, order: object = {}): ModelPoolRef {
    const pool = { state: ({ state }: { state: string }) => reported.push(state) } as unknown as ModelPoolRef;
    models.load({ model: 'x', sha256, pool, ...needOf(MODEL, STORED, undefined, { ...DEFAULT_SETTINGS, ...settings }), ...order });
    return pool;
  }
  return { models, sent, reported, seen, load };
}

describe('the load of a model', () => {
  it.each([
    ['all sequences on a large GPU', 64, [24], { gpus: [0], plan: { sequences: 4 } }],
    ['fewer sequences on a GPU rather than all on the CPU', 64, [16], { gpus: [0], plan: { sequences: 2 } }],
    ['a part on a GPU that is slightly too small', 64, [8], { gpus: [0], plan: { sequences: 1, gpuBytes: 7.5 * GIB } }],
    ['a part on two GPUs', 64, [4, 4], { gpus: [0, 1], plan: { sequences: 1, gpuBytes: 7 * GIB } }],
    ['main memory beside a GPU that is far too small', 64, [2], { gpus: [], plan: { sequences: 4 } }],
    ['only as many sequences as leave free memory on a desktop', 24, [], { plan: { sequences: 2 } }],
  ])('gets %s', (_title, memory, gpus, order) => {
    const { sent, load } = device(memory, gpus);
    load();
    expect(sent).toMatchObject([order]);
    expect(sent[0]?.type === 'loadModel' && 'gpuBytes' in (sent[0].plan ?? {})).toBe('gpuBytes' in order.plan);
  });

  it('charges the GPU and main memory for a partial offload, first by the estimate and then by the report', () => {
    const { models, seen, load } = device(64, [8]);
    load();
    expect(seen.taken.vramMiB).toEqual([8_192]);
    expect(seen.taken.memoryMiB).toBeGreaterThan(9_056 - 7_680);
    models.state({ type: 'modelState', model: 'x', state: 'ready', memoryBytes: 7_000 * MIB, gpus: [0], cpuBytes: 1_900 * MIB });
    expect(seen.taken).toEqual({
      vramMiB: [7_512],
      memoryMiB: 1_900,
      holders: ['the model “x”'],
    });
    models.state({ type: 'modelState', model: 'x', state: 'unloaded', memoryBytes: 0 });
    expect(seen.taken).toEqual({ vramMiB: [0], memoryMiB: 0, holders: [] });
  });

  it.each([
    ['a GPU with much spare memory', [32], {}, 2_048, [0, 1]],
    ['a GPU with little', [24], {}, 1_024, [0, 1]],
    ['a full GPU', [21.5], {}, undefined, [0, 0]],
    ['a GPU that holds only a part', [8], {}, undefined, [0, 0]],
    ['two GPUs', [16, 16], {}, 2_048, [0, 1, 1]],
    ['unified memory', [], { gpus: [{ memoryBytes: 64 * GIB, engine: 'metal', unified: true }] }, 2_048, [1, 0]],
    ['a CPU', [], {}, undefined, [0]],
  ])('claims the large batch that it permits on %s', (_title, gpus, more, size, charged) => {
    const [usual, current] = [{ largeBatches: [] }, {}].map((order) => {
      const { sent, seen, load } = device(64, gpus, more);
      load({}, order);
      return { size: sent[0]?.type === 'loadModel' && sent[0].plan.batchSize, mib: [seen.taken.memoryMiB, ...seen.taken.vramMiB] };
    });
    const batchMiB = (largeBatchesOf(STORED.header, MODEL.contextSize).find((batch) => batch.size === size)?.bytes ?? 0) / MIB;
    const maskMiB = { 1_024: 32, 2_048: 96 }[size] ?? 0;
    expect([usual?.size, current?.size]).toEqual([undefined, size]);
    expect(current?.mib).toEqual(usual?.mib.map((mib, at) => mib + (charged[at] ?? 0) * batchMiB + (at === 0 ? maskMiB : 0)));
  });

  it('gets no GPU whose engine has failed, until the engine works', () => {
    const { models, sent, load } = device(64, [24]);
    models.limit({ ...VITALS, gpuUnused: ['no driver'] });
    load();
    expect([sent, models.gpuBytes]).toMatchObject([[{ gpus: [] }], 0]);
    models.limit(VITALS);
    expect(models.gpuBytes).toBe(23.5 * GIB);
  });

  it('has the free memory that the device reports, or all of it if that is unknown', () => {
    const { models } = device(64, [8, 8]);
    models.beat(40 * GIB, VITALS);
    expect(models.memory.free).toEqual([7.5 * GIB, 7.5 * GIB, 40 * GIB]);
    models.beat(0, { ...VITALS, gpuUsedBytes: [2 * GIB, null] });
    expect(models.memory.free).toEqual([5.5 * GIB, 7.5 * GIB, 64 * GIB]);
  });

  it('counts saved conversations as the grid’s, and gives their memory to a load', () => {
    const { models } = device(64, []);
    models.beat(40 * GIB, { ...VITALS, savedStates: [{ model: 'y', bytes: 6 * GIB, capacity: 3 }] });
    expect([models.ledger.savedMiB, models.ledger.main.foreignMiB, models.memory.free]).toEqual([6 * 1_024, 18 * 1_024, [46 * GIB]]);
  });

  it('is refused if main memory cannot take the rest', () => {
    const { sent, reported, load } = device(1, [8]);
    load();
    expect([sent, reported]).toEqual([[], ['failed']]);
  });

  it('keeps a number of sequences that is a setting', () => {
    const { sent, load } = device(64, [16]);
    load({ sequences: 8, kvCache: 'q8_0' });
    expect(sent).toMatchObject([{ plan: { sequences: 8, isFixed: true, kvCache: 'q8_0', gpuBytes: 15.5 * GIB } }]);
  });
});

describe('a reload with other settings', () => {
  function busy(): ReturnType<typeof device> & { types: () => string[]; next: ModelPoolRef } {
    const scene = device(64, []);
    scene.load();
    scene.models.state({ type: 'modelState', model: 'x', state: 'ready', memoryBytes: GIB });
    scene.models.use('x', 1);
    return { ...scene, next: scene.load({ kvCache: 'q8_0' }), types: () => scene.sent.map(({ type }) => type) };
  }

  it('waits for the running completions', () => {
    const { models, sent, types } = busy();
    expect(types()).toEqual(['loadModel']);
    models.use('x', -1);
    models.state({ type: 'modelState', model: 'x', state: 'unloaded', memoryBytes: 0 });
    expect(types()).toEqual(['loadModel', 'unloadModel', 'loadModel']);
    expect(sent.at(-1)).toMatchObject({ plan: { kvCache: 'q8_0' } });
  });

  it('waits for two minutes at most', () => {
    const { models, seen, types } = busy();
    const beatAt = (now: number): string[] => {
      seen.now = now;
      models.beat(0, VITALS);
      return types();
    };
    expect(beatAt(119_000)).toEqual(['loadModel']);
    expect(beatAt(120_000)).toEqual(['loadModel', 'unloadModel']);
  });

  it('is dropped when its pool unloads the model meanwhile', () => {
    const { models, next, reported, types } = busy();
    models.unload('x', next);
    models.use('x', -1);
    expect([types(), reported.at(-1)]).toEqual([['loadModel'], 'unloaded']);
  });
});
