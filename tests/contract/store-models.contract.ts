import { describe, expect, it } from 'vitest';

import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { serverJobId } from '#contract/jobs/private-job.ts';

import { object, type OpenStore, Scene } from './store-scene.ts';

const header = {
  version: 3,
  architecture: 'llama',
  name: 'tiny',
  contextLength: 2_048,
  vocabularySize: 512,
  hasChatTemplate: true,
  tensorCount: 21,
  weightBytes: 2 ** 33,
  attention: null,
};

function model(name: string, file = 'a') {
  const { sha256 } = object(file);
  return {
    name,
    sha256,
    size: 2 ** 33,
    chunks: object(`${file} chunks`).sha256,
    header,
    adapter: null,
    contextSize: 4_096,
    source: `hf:a/b/${name}.gguf`,
    createdAt: 7,
  };
}

export function storeModelsContract(open: OpenStore): void {
  describe('model servers', () => {
    const server = (name: string, version: string) => ({
      order: { model: name, sha256: object(version).sha256, port: 8_000, startSeconds: 900 },
      spec: JobSpec.parse({ version: 1, name, run: ['serve'], shards: { inputs: [object(`${version} weights`)] } }),
      tenant: 'acme',
      keyId: 'key',
      createdAt: 1,
    });

    it('share their names with stored models', async () => {
      const { store } = await Scene.open(open);
      await store.storeModel(model('a'));
      expect(await store.saveModelServer(server('a', 'one'))).toBe(false);
      expect(await store.saveModelServer(server('b', 'one'))).toBe(true);
      expect(await store.storeModel(model('b'))).toBe(false);
      expect([await store.removeModelServer('a'), await store.removeModelServer('b')]).toEqual([false, true]);
    });

    it('keep the files and the traits of their current definition only', async () => {
      const { store } = await Scene.open(open);
      await store.recordObjects([object('one weights'), object('two weights')], 1);
      for (const version of ['one', 'two']) await store.saveModelServer(server('a', version));
      const traits = { contextSize: 64, images: false };
      await store.saveServerTraits(object('two').sha256, traits);
      await store.saveServerTraits(object('one').sha256, { ...traits, images: true });
      expect(await store.listModelServers()).toEqual([{ ...server('a', 'two'), traits }]);
      expect(await store.findUnwanted(1_000_000, 100)).toEqual([object('one weights').sha256]);
    });

    it('have jobs that not even their own tenant finds', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const { id, tenant } = await scene.queuedJob({}, { id: serverJobId('a'.repeat(23)) });
      expect(await store.listJobs({ tenant, limit: 9 }, 1)).toEqual([]);
      expect((await store.jobNames([id, id.toUpperCase()], tenant)).size).toBe(0);
      expect(await store.listJobs({ tenant: null, limit: 9, areServers: true }, 1)).toMatchObject([{ id }]);
    });
  });

  describe('stored models', () => {
    it('keeps them by name and lists them in order', async () => {
      const { store } = await Scene.open(open);
      expect(await store.listStoredModels()).toEqual([]);
      expect(await store.storeModel(model('b'))).toBe(true);
      expect(await store.storeModel(model('a', 'other'))).toBe(true);
      expect(await store.listStoredModels()).toEqual([model('a', 'other'), model('b')]);
    });

    it('binds a name to one file, and accepts the same file again', async () => {
      const { store } = await Scene.open(open);
      const both = await Promise.all([store.storeModel(model('a', 'one')), store.storeModel(model('a', 'two'))]);
      expect(both.toSorted((a, b) => Number(a) - Number(b))).toEqual([false, true]);
      const [kept] = await store.listStoredModels();
      if (kept === undefined) throw new Error('nothing was kept');
      const change = { source: 'a local file', contextSize: 32_768 };
      expect(await store.storeModel({ ...kept, ...change, createdAt: 9 })).toBe(true);
      expect(await store.listStoredModels()).toEqual([{ ...kept, ...change }]);
    });

    it('keeps a trial until the model is stored again', async () => {
      const { store } = await Scene.open(open);
      const trial = { device: 'desk', results: [{ check: 'load' as const, works: false, detail: 'missing tensor' }] };
      await store.storeModel(model('a'));
      expect(await store.updateStoredModel(model('a'), { trial })).toEqual({ ...model('a'), trial });
      await store.storeModel(model('a'));
      expect(await store.listStoredModels()).toEqual([model('a')]);
    });

    it('treats a model with an adapter as different, unless adapter and scale are equal', async () => {
      const { store } = await Scene.open(open);
      const part = { ...object('adapter'), chunks: object('adapter chunks').sha256, scale: 0.5 };
      const adapted = { ...model('a'), adapter: part };
      expect(await store.storeModel(adapted)).toBe(true);
      expect(await store.storeModel(model('a'))).toBe(false);
      expect(await store.storeModel({ ...adapted, adapter: { ...part, scale: 1 } })).toBe(false);
      expect(await store.storeModel({ ...adapted, adapter: { ...part } })).toBe(true);
      expect(await store.storeModel(model('b'))).toBe(true);
      expect(await store.listStoredModels()).toEqual([adapted, model('b')]);
      expect(await store.removeStoredModel('a')).toEqual(adapted);
    });

    it('adds and replaces the projector of a model, and keeps it when the model comes again without one', async () => {
      const { store } = await Scene.open(open);
      await store.storeModel(model('a'));
      for (const file of ['first', 'second']) {
        const projector = { ...object(file), chunks: object(`${file} chunks`).sha256 };
        expect(await store.storeModel({ ...model('a'), projector })).toBe(true);
        expect(await store.storeModel(model('a'))).toBe(true);
        expect(await store.listStoredModels()).toEqual([{ ...model('a'), projector }]);
      }
    });

    it('changes the header or the context of a model only while its name belongs to the same file', async () => {
      const { store } = await Scene.open(open);
      await store.storeModel(model('a'));
      const read = { ...header, layout: null };
      expect(await store.updateStoredModel(model('a', 'other'), { contextSize: 64 })).toBeNull();
      expect(await store.updateStoredModel(model('a'), { header: read })).toEqual({ ...model('a'), header: read });
      await store.updateStoredModel(model('a'), { contextSize: 128 });
      expect(await store.listStoredModels()).toEqual([{ ...model('a'), header: read, contextSize: 128 }]);
    });

    it('serializes changes of settings, and removes the settings with their model', async () => {
      const { store } = await Scene.open(open);
      const settings = { ...DEFAULT_SETTINGS, aliases: ['only'] };
      const claim = (name: string): Promise<unknown> =>
        store.changeModelSettings(name, (all) => {
          if (all.length > 0) throw new Error('taken');
          return settings;
        });
      const outcomes = await Promise.allSettled([claim('a'), claim('b')]);
      expect(outcomes.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
      const name = outcomes[0].status === 'fulfilled' ? 'a' : 'b';
      expect(await store.listModelSettings()).toEqual([{ name, settings }]);
      await store.storeModel(model(name));
      await store.removeStoredModel(name);
      expect(await store.listModelSettings()).toEqual([]);
    });

    it('removes a model once', async () => {
      const { store } = await Scene.open(open);
      await store.storeModel(model('a'));
      expect(await store.removeStoredModel('a')).toEqual(model('a'));
      expect(await store.removeStoredModel('a')).toBeNull();
      expect(await store.listStoredModels()).toEqual([]);
    });
  });
}
