import { describe, expect, it, onTestFinished } from 'vitest';

import { ModelRegistry } from '#actors/model-download/model-registry.ts';
import { configureModel } from '#actors/model-pool/configure-model.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import { DEFAULT_SETTINGS, permits } from '#contract/inference/model-settings.ts';
import type { ConfigureModel } from '#contract/inference/models.ts';
import { isReservedName } from '#contract/inference/name-rules.ts';
import { MODEL_MANAGEMENT_ROUTES } from '#contract/routes/models.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { randomAdapter } from '#tests/support/gguf/tiny-adapter.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';

const ASK = { timeoutMs: 10_000 };
const TINY = tinyLlama();
const RECOMMENDED = Object.entries({ temp: 0.6, top_k: 20, top_p: 7 }).map(([key, value]) => [
  `general.sampling.${key}`,
  { type: 'f32', value },
]);
const BASE = encodeGguf({ ...TINY, metadata: [...TINY.metadata, ...RECOMMENDED] });
const ADAPTER = encodeGguf(randomAdapter([{ name: 'blk.0.attn_q.weight', shape: [64, 64] }]));

function setUp(store = createMemoryStore()) {
  const host = realHost();
  const system = createSystem({ name: 'models', host });
  onTestFinished(() => system.shutdown());
  const services = { store, objects: memoryObjects(), log: logRecord(), retrying: (work: () => unknown) => work() };
  const models = system.spawn({ id: 'models', actor: modelsActor, restart: 'permanent', args: { services, pool: modelPoolActor } });
  const registry = new ModelRegistry(services, host.clock, () => models);
  const report = async (name: string) => (await models.find(name, ASK)).pool.report(undefined, ASK);
  return {
    store,
    registry,
    report,
    add: (name: string, bytes: Uint8Array, more = {}) => registry.add({ name, file: services.objects.keep(bytes), ...more }, 'here'),
    set: (name: string, change: ConfigureModel) => configureModel({ store, models }, name, change),
    /** The sites in which the adapter's pool may use an untrusted device. */
    sites: async (): Promise<string> => {
      const { settings } = await report('adapted');
      return ['a', 'b', 'c'].filter((site) => permits(settings, { site })).join('');
    },
  };
}

it('a new model gets its publisher’s valid sampling values, and a second pull keeps the admin’s', async () => {
  const { add, set, report } = setUp();
  await add('base', BASE, { contextSize: 512 });
  expect((await report('base')).settings.sampling).toEqual({ temperature: 0.6, topK: 20 });
  await set('base', { sampling: { topK: null } });
  await add('base', BASE);
  await add('adapted', ADAPTER, { base: 'base' });
  for (const { settings, model } of [await report('base'), await report('adapted')])
    expect([settings.sampling, model.contextSize]).toEqual([{ temperature: 0.6 }, 512]);
});

it('a pull limits its model’s devices, and a refused one changes no limit', async () => {
  const { add, report, store } = setUp();
  await expect(add('base', BASE, { pools: ['lab'] })).rejects.toThrow('there is no pool lab');
  expect(await store.listStoredModels()).toEqual([]);
  await store.createPool('lab', [], 1);
  await add('base', BASE, { trustedOnly: true });
  await add('base', BASE, { pools: ['lab'] });
  await expect(add('base', encodeGguf(TINY), { trustedOnly: false })).rejects.toMatchObject({ code: 'CONFLICT' });
  expect((await report('base')).settings).toMatchObject({ trustedOnly: true, pools: ['lab'], sampling: { topK: 20 } });
});

describe('an adapter', () => {
  it('runs only where its base may, also after the base has changed or is removed', async () => {
    const { add, set, sites, registry, store } = setUp();
    await add('base', BASE);
    await add('same-file', BASE);
    await set('same-file', { sites: ['c'] });
    await set('base', { sites: ['a', 'b'] });
    await add('adapted', ADAPTER, { base: 'base' });
    expect(await sites()).toBe('ab');
    await set('adapted', { sites: ['b', 'c'] });
    expect(await sites()).toBe('b');
    await set('base', { trustedOnly: true });
    expect(await sites()).toBe('');
    await set('base', { trustedOnly: false });
    await registry.remove('base');
    await set('adapted', { sites: [] });
    expect([await sites(), await setUp(store).sites()]).toEqual(['ab', 'ab']);
    await add('base', BASE);
    expect(await sites()).toBe('abc');
  });

  it('that an older version stored obeys the limits of its base', async () => {
    const { add, set, store } = setUp();
    await add('base', BASE);
    await add('adapted', ADAPTER, { base: 'base' });
    await store.changeModelSettings('adapted', () => DEFAULT_SETTINGS);
    await set('base', { sites: ['a'] });
    expect(await setUp(store).sites()).toBe('a');
  });
});

it('a pull under another model’s alias is refused, and changes no setting', async () => {
  const { add, set, report, store } = setUp();
  await add('base', BASE);
  await set('base', { aliases: ['team'] });
  await expect(add('team', BASE, { trustedOnly: true })).rejects.toMatchObject({ code: 'CONFLICT', message: 'team is an alias of base' });
  expect([(await report('team')).model.name, await store.listModelSettings()]).toMatchObject(['base', [{ name: 'base' }]]);
});

it('a name is refused if it means another model with or without the tag latest, or is reserved', async () => {
  const { add, set } = setUp();
  await add('base', BASE);
  await add('other:latest', BASE);
  await set('base', { aliases: ['team', 'base:latest'] });
  for (const name of ['base:latest', 'other', 'team:latest']) await expect(add(name, BASE)).rejects.toMatchObject({ code: 'CONFLICT' });
  for (const alias of ['other', 'team:latest'])
    await expect(set(alias === 'other' ? 'base' : 'other:latest', { aliases: [alias] })).rejects.toMatchObject({ code: 'CONFLICT' });
  for (const name of ['pulls', '..', 'a/./b']) await expect(add(name, BASE)).rejects.toThrow('is reserved');
});

it('a smaller model under a taken name is refused for its name, not for the context of the other', async () => {
  const { add } = setUp();
  await add('base', encodeGguf(tinyLlama({ contextLength: 2_048 })), { contextSize: 2_048 });
  await expect(add('base', encodeGguf(tinyLlama({ contextLength: 512 })))).rejects.toThrow('already used for another file');
});

it('every name that a route of models shadows is reserved', () => {
  const shadowing = Object.keys(MODEL_MANAGEMENT_ROUTES).flatMap((route) => /^\w+ \/api\/models\/(\w+)\/:\w+$/.exec(route)?.[1] ?? []);
  expect(shadowing.map(isReservedName)).toEqual([true]);
});
