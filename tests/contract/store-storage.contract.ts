import { describe, expect, it } from 'vitest';

import { serverJobId } from '#contract/jobs/private-job.ts';
import { DEFAULT_POLICY, RESERVED_MS } from '#store/tenant-policy.ts';

import { JOB, jobId, object, type OpenStore, Scene } from './store-scene.ts';

const NOW = 10_000;
const MODULE = object('module', 1_000_000);

export function storeStorageContract(open: OpenStore): void {
  async function limited(storageBytes: number): Promise<Scene> {
    const scene = await Scene.open(open);
    await scene.store.setTenantPolicy('acme', { ...DEFAULT_POLICY, storageBytes }, 1);
    return scene;
  }

  describe('the storage of a tenant', () => {
    it('counts each of its objects once, with its inline outputs and logs', async () => {
      const scene = await limited(2 ** 40);
      const { store } = scene;
      const [output, file] = [object('output', 2 ** 33), object('file', 700)];
      await store.grantObjects('acme', [MODULE, output, file], NOW);
      const { spec } = await scene.runningJob({ module: MODULE, shards: { count: 2 } });
      await scene.queuedJob({ module: MODULE, shards: { count: 2 } }, { id: jobId(2) });
      for (const [n, lease] of (await scene.claim(['a'])).entries()) {
        await scene.one(scene.vote(lease, 'accept', n === 0 ? { output, bytes: null } : {}));
        const logs = [{ stream: 'stderr', offset: 0, bytes: new Uint8Array(50) }] as const;
        await store.recordAttemptReports([{ job: JOB, index: lease.index, attempt: lease.fence.seq, device: 'a', logs }]);
      }
      await store.saveFile({ id: 'file-1', tenant: 'acme', apiKey: 'k', purpose: 'batch', filename: 'f', ...file, createdAt: 1 });
      const specBytes = JSON.stringify(spec).length;
      const kinds = { inputs: MODULE.size + 2 * specBytes, outputs: output.size + 3, logs: 100, files: 700 };
      expect(await store.measureStorage('acme', NOW)).toEqual({
        tenant: 'acme',
        quotaBytes: 2 ** 40,
        usedBytes: kinds.inputs + kinds.outputs + 800,
        kinds: { ...kinds, environments: 0, deployments: 0, uploads: 0 },
        largest: [
          { type: 'job', id: JOB, bytes: MODULE.size + specBytes + kinds.outputs + 100 },
          { type: 'job', id: jobId(2), bytes: MODULE.size + specBytes },
          { type: 'file', id: 'file-1', bytes: 700 },
        ],
      });
    });

    it('neither counts nor names the files and replicas of a model server', async () => {
      const scene = await limited(2 ** 40);
      const { store } = scene;
      await store.reserveUpload('acme', [MODULE], NOW);
      await store.grantObjects('acme', [MODULE], NOW);
      const { spec } = await scene.queuedJob({ module: MODULE }, { id: serverJobId('a'.repeat(23)) });
      const order = { model: 'm', sha256: 'b'.repeat(64), port: 1, startSeconds: 1 };
      await store.saveModelServer({ order, spec, tenant: 'acme', keyId: 'k', createdAt: 1 });
      expect(await store.measureStorage('acme', NOW)).toMatchObject({ usedBytes: 0, largest: [] });
    });

    it('does not depend on what another tenant has, or on a size that nobody verified', async () => {
      const scene = await limited(2 ** 40);
      await scene.store.recordObjects([{ ...MODULE, size: 1 }], NOW);
      await scene.store.grantObjects('other', [MODULE], NOW);
      await scene.queuedJob({ module: MODULE }, { id: jobId(2), tenant: 'other' });
      await scene.queuedJob({ module: MODULE });
      const { usedBytes } = await scene.store.measureStorage('acme', NOW);
      expect(usedBytes).toBeLessThan(1_000);
      for (const size of [MODULE.size, 1]) await scene.store.grantObjects('acme', [{ ...MODULE, size }], NOW);
      expect((await scene.store.measureStorage('acme', NOW)).usedBytes).toBe(usedBytes + MODULE.size);
    });

    it('admits concurrent uploads only up to its quota, and a repeated one for nothing', async () => {
      const { store } = await limited(350);
      const uploads = Array.from({ length: 8 }, (_, n) => object(`upload${n}`, 100));
      const admitted = await Promise.all(uploads.map((upload) => store.reserveUpload('acme', [upload], NOW)));
      expect(admitted.filter(Boolean)).toHaveLength(3);
      expect(await Promise.all(uploads.map((upload) => store.reserveUpload('acme', [upload], NOW)))).toEqual(admitted);
      expect(await store.reserveUpload('other', [MODULE], NOW)).toBe(true);
      expect(await store.measureStorage('acme', NOW)).toMatchObject({ usedBytes: 300, kinds: { uploads: 300 } });
      await store.discardUploads('acme', uploads[admitted.indexOf(true)]?.sha256);
      expect((await store.measureStorage('acme', NOW)).usedBytes).toBe(200);
      expect(await store.reserveUpload('acme', [object('late', 350)], NOW + RESERVED_MS)).toBe(true);
      await store.discardUploads('acme');
      expect((await store.measureStorage('acme', NOW)).usedBytes).toBe(0);
      expect((await store.measureStorage('other', NOW)).usedBytes).toBe(MODULE.size);
    });

    it('admits a batch of uploads whole or not at all, and counts each object once', async () => {
      const { store } = await limited(350);
      const [a, b, c, d] = Array.from({ length: 4 }, (_, n) => object(`upload${n}`, 100));
      expect(await store.reserveUpload('acme', [a, a, b, b], NOW)).toBe(true);
      expect(await store.reserveUpload('acme', [b, c, d], NOW)).toBe(false);
      expect((await store.measureStorage('acme', NOW)).usedBytes).toBe(200);
      expect(await store.reserveUpload('acme', [a, b, c], NOW)).toBe(true);
    });

    it.each([true, false])('is free as soon as its job is deleted (measured before: %s)', async (isMeasured) => {
      const scene = await limited(2 ** 40);
      const { store } = scene;
      await store.reserveUpload('acme', [MODULE], NOW);
      await store.grantObjects('acme', [MODULE], NOW);
      await scene.queuedJob({ module: MODULE });
      if (isMeasured) expect((await store.measureStorage('acme', NOW)).kinds.uploads).toBe(0);
      await scene.move(['queued'], 'cancelled');
      await store.deleteJobs({ ids: [JOB] }, NOW);
      expect(await store.measureStorage('acme', NOW)).toMatchObject({ usedBytes: 0, largest: [] });
    });

    it('holds back its shards while it is full, but takes their results and leases those of others', async () => {
      const scene = await limited(MODULE.size);
      const { store } = scene;
      await store.grantObjects('acme', [MODULE], NOW);
      await scene.runningJob({ module: MODULE, shards: { count: 2 } });
      const running = await scene.lease('a');
      await scene.runningJob({}, { id: jobId(2), tenant: 'other' });
      await store.measureStorage('acme', NOW);
      expect((await scene.claim(['a'])).map(({ job }) => job)).toEqual([jobId(2)]);
      await scene.one(scene.vote(running, 'accept'));
      expect((await scene.shard(running.index)).state).toBe('provisional');
      await store.setTenantPolicy('acme', { storageBytes: null }, 2);
      expect([await store.storageLevels(), (await scene.lease('a')).job]).toEqual([new Map(), JOB]);
    });
  });
}
