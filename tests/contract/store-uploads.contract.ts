import { describe, expect, it } from 'vitest';

import { JOB, object, type OpenStore, Scene, spec } from './store-scene.ts';

const INPUTS = ['a', 'b', 'c', 'd'].map((name) => object(name));

function after(objects: number) {
  return { startedAt: 0, finishedAt: objects === 4 ? 5_000 : null, objects, bytes: 3 * objects, totalBytes: 12, readyShards: objects };
}

export function storeUploadsContract(open: OpenStore): void {
  async function uploading(changes: object = {}): Promise<Scene> {
    const scene = await Scene.open(open);
    const job = { id: JOB, tenant: 'acme', submittedBy: 'ann', spec: { ...spec({ shards: { inputs: INPUTS } }), ...changes } };
    await scene.store.createJob({ ...job, at: 1_000, upload: after(0) }, scene.epoch());
    await scene.move(['queued'], 'running');
    return scene;
  }

  describe('a job whose inputs are being uploaded', () => {
    it.each([{}, { cache: true }, { trust: spec({ trust: { maxError: 0.01 } }).trust }])(
      'leases only its ready shards: %j',
      async (changes) => {
        const scene = await uploading(changes);
        const leased: number[][] = [];
        for (const objects of [0, 2, 3, 4]) {
          await scene.store.recordUpload(JOB, scene.epoch(), after(objects));
          leased.push((await scene.claim(['a'])).map(({ index }) => index));
        }
        expect(leased).toEqual([[], [0, 1], [2], [3]]);
      },
    );

    it('keeps its latest arrivals, and takes them only in the current epoch', async () => {
      const scene = await uploading();
      for (const objects of [2, 1]) await scene.store.recordUpload(JOB, scene.epoch(), after(objects));
      await expect(scene.store.recordUpload(JOB, scene.epoch() - 1, after(3))).rejects.toThrow(/epoch/i);
      expect(await scene.store.listJobs({ tenant: null, limit: 1 }, 0)).toMatchObject([{ upload: after(2) }]);
    });

    it('neither keeps nor releases an input that its tenant does not own', async () => {
      const scene = await uploading();
      const { store } = scene;
      const [a, b, c, m] = ['a', 'b', 'c', 'm'].map((name) => object(name).sha256);
      await store.grantObjects('acme', [object('a')], 2_000);
      await store.grantObjects('other', [object('b')], 1);
      await store.recordObjects([object('c'), object('m')], 1);
      expect((await store.findUnwanted(10_000, 9)).toSorted()).toEqual([b, c]);
      expect([...(await store.objectUsers(INPUTS.map(({ sha256 }) => sha256))).keys()]).toEqual([a]);
      await scene.move(['running'], 'cancelled');
      await store.deleteJobs({ ids: [JOB] }, 10_000);
      expect((await store.findUnwanted(0, 9, true)).toSorted()).toEqual([a, m]);
    });

    it('releases the inputs that arrived after its submission when it is deleted', async () => {
      const scene = await uploading();
      await scene.store.grantObjects('acme', INPUTS, 5_000);
      await scene.store.recordUpload(JOB, scene.epoch(), after(4));
      await scene.move(['running'], 'cancelled');
      await scene.store.deleteJobs({ ids: [JOB] }, 10_000);
      expect(await scene.store.findUnwanted(0, 9, true)).toHaveLength(4);
    });
  });
}
