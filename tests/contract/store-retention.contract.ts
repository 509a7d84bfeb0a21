import { describe, expect, it } from 'vitest';

import { privateJobId } from '#contract/jobs/private-job.ts';

import { jobId, object, type OpenStore, Scene, USED } from './store-scene.ts';

const [A, B, C] = [jobId(1), jobId(2), jobId(3)];
/** `Scene.move` and `done` end jobs at this time. */
const ENDED = 9_000;

/** Casts one vote on the only shard that can be leased, and seals the job. */
async function done(scene: Scene, id: string): Promise<void> {
  await scene.one(scene.vote(await scene.lease('a'), 'accept'));
  expect(await scene.store.seal({ job: id, body: `manifest of ${id}`, signature: 'signed', sealedAt: ENDED }, scene.epoch(id))).toBe(true);
}

async function clear({ store }: Scene, shards = 100): Promise<void> {
  while (await store.clearDeleted(shards));
}

export function storeRetentionContract(open: OpenStore): void {
  describe('deleting jobs', () => {
    it('lists private jobs apart from the others, and clears the shards of chosen jobs alone', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const hidden = privateJobId(B);
      for (const id of [A, hidden]) {
        await scene.runningJob({}, { id });
        await scene.move(['running'], 'cancelled', id);
      }
      const listed = async (arePrivate: boolean) => (await store.listJobs({ tenant: null, limit: 9, arePrivate }, 0)).map(({ id }) => id);
      expect([await listed(false), await listed(true)]).toEqual([[A], [hidden]]);
      await store.deleteJobs({ ids: [A, hidden] }, 0);
      while (await store.clearDeleted(100, [hidden]));
      expect(await store.clearDeleted(100, [A])).toBe(true);
    });

    it('releases their objects for an early sweep, except those that a job or an upload still needs', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a');
      const inputs = ['own', 'shared', 'named again'].map((name) => object(name));
      await store.recordObjects([...inputs, object('uploaded')], 900);
      await scene.runningJob({ shards: { inputs } }, { id: A });
      await store.recordObjects([object('output'), object('named again')], 5_000);
      await scene.one(scene.vote(await scene.lease('a'), 'accept', { output: object('output'), bytes: null }));
      await scene.move(['running'], 'cancelled', A);
      await scene.queuedJob({ shards: { inputs: [object('shared')] } }, { id: B });
      await store.deleteJobs({ ids: [A] }, ENDED);
      await clear(scene);
      expect(await store.findUnwanted(1, 9)).toEqual([]);
      expect(await store.unwantedObjects(1, true)).toMatchObject({ objects: 2 });
      expect(await store.findUnwanted(1, 9, true)).toHaveLength(2);
      const among = await store.findUnwanted(ENDED, 9);
      const gone = await store.sweepObjects({ before: 1, withReleased: true, among }, async () => {});
      expect(new Set(gone)).toEqual(new Set([object('own'), object('output')]));
    });

    it('removes all dependent rows, and keeps other jobs, the manifest log and reputations', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a', 'b');
      const app = object('m').sha256;
      await scene.runningJob({ quorum: 2 }, { id: A });
      const lease = await scene.lease('a');
      const reputationUpdates = { app, updates: [{ device: 'a', kind: 'voted' as const }] };
      await scene.one({ ...scene.vote(lease, 'none', { output: object('large'), bytes: null }), reputationUpdates } as never);
      await scene.one(scene.refuse(await scene.lease('b')));
      expect(await scene.move(['running'], 'cancelled', A)).toBe(true);
      await scene.runningJob({}, { id: B });
      await done(scene, B);
      await scene.runningJob({}, { id: C });
      await done(scene, C);
      const [log, reputations, neighbour] = [await store.manifestLog(0), await store.reputations({ app }), await store.votesOf(C, null)];

      await store.recordObjects([object('large')], 1);
      expect(await store.unwantedObjects(2)).toMatchObject({ objects: 0 });
      expect(await store.deleteJobs({ ids: [B, A, jobId(9), 'no id'] }, 0)).toEqual([A, B]);
      expect(await store.deleteJobs({ ids: [A] }, 0)).toEqual([]);
      expect([await store.findJob(A), await store.findManifest(B)]).toEqual([null, null]);
      expect((await store.listJobs({ tenant: null, limit: 10 }, 0)).map(({ id }) => id)).toEqual([C]);
      await clear(scene);
      for (const id of [A, B]) {
        expect(await store.shardsOf(id)).toEqual([]);
        expect(await store.attemptsOf(id, null)).toEqual([]);
        expect(await store.votesOf(id, null)).toEqual([]);
        expect(await store.historyOf(id, { index: null, limit: 10, trouble: false })).toEqual([]);
      }
      expect(await store.unwantedObjects(2)).toMatchObject({ objects: 1 });
      expect(await store.votesOf(C, null)).toEqual(neighbour);
      expect(await store.findManifest(C)).toMatchObject({ signature: 'signed' });
      expect(await store.manifestLog(0)).toEqual(log);
      expect([await store.logPosition(B), await store.logPosition(C)]).toEqual([0, 1]);
      expect(await store.reputations({ app })).toEqual(reputations);
    });

    it('ignores a repeated vote, even before all rows are cleared', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({}, { id: A });
      const vote = scene.vote(await scene.lease('a'), 'accept');
      await scene.one(vote);
      await store.seal({ job: A, body: A, signature: 's', sealedAt: ENDED }, scene.epoch(A));
      expect(await store.commit([vote])).toEqual([{ applied: true, shardState: 'sealed', failures: 0 }]);
      await store.deleteJobs({ ids: [A] }, 0);
      expect(await store.commit([vote])).toEqual([{ applied: false, shardState: null, failures: 0 }]);
    });

    it('keeps a signature until the last job with one of its votes is deleted', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const leaves = new Uint8Array(64).fill(7);
      for (const id of [A, B]) await scene.runningJob({}, { id });
      const leases = await scene.claim(['a']);
      expect(leases.map(({ job }) => job)).toEqual([A, B]);
      const signature = 'ab'.repeat(64);
      await store.commit(leases.map((lease, index) => scene.vote(lease, 'accept', { signature, batch: { leaves, index } })));
      for (const id of [A, B]) await store.seal({ job: id, body: id, signature: 's', sealedAt: ENDED }, scene.epoch(id));
      const votes = await store.votesOf(B, null);
      expect(votes).toMatchObject([{ signature, batch: { leaves, index: 1 } }]);
      await store.deleteJobs({ ids: [A] }, 0);
      await clear(scene);
      expect(await store.votesOf(B, null)).toEqual(votes);
      await store.deleteJobs({ ids: [B] }, 0);
      await clear(scene);
      expect(await store.votesOf(B, null)).toEqual([]);
    });

    it('skips a source until the job that waits for it has its files', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({}, { id: A });
      await done(scene, A);
      const { spec } = await scene.queuedJob({ kind: 'process', from: [A] }, { id: C });
      expect(await store.neededBy(A)).toBe(C);
      expect(await store.deleteJobs({ finishedBefore: ENDED + 1, limit: 10 }, 0)).toEqual([]);
      await store.resolveSpec(C, scene.epoch(C), { ...spec, received: { sources: [], bundles: [] } });
      expect(await store.deleteJobs({ ids: [A] }, 0)).toEqual([A]);
    });

    it('skips open jobs, and jobs that an open job needs or reads', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({}, { id: A });
      expect(await store.deleteJobs({ ids: [A] }, 0)).toEqual([]);
      await done(scene, A);
      await scene.runningJob({}, { id: B });
      await done(scene, B);
      await scene.queuedJob({ needs: [A], shards: { outputsOf: B, count: 1 } }, { id: C });
      expect([await store.neededBy(A), await store.neededBy(B), await store.neededBy(C)]).toEqual([C, C, null]);
      expect(await store.previewDeletion({ finishedBefore: ENDED + 1 })).toMatchObject({ jobs: 0 });
      expect(await store.deleteJobs({ ids: [A, B] }, 0)).toEqual([]);
      expect(await store.deleteJobs({ finishedBefore: ENDED + 1, limit: 10 }, 0)).toEqual([]);
      await scene.move(['queued'], 'cancelled', C);
      expect(await store.neededBy(A)).toBeNull();
      expect(await store.previewDeletion({ finishedBefore: ENDED })).toMatchObject({ jobs: 0 });
      expect(await store.previewDeletion({ finishedBefore: ENDED + 1 })).toMatchObject({ jobs: 3 });
      expect(await store.deleteJobs({ finishedBefore: ENDED, limit: 10 }, 0)).toEqual([]);
      expect(await store.deleteJobs({ finishedBefore: ENDED + 1, limit: 2 }, 0)).toHaveLength(2);
      expect(await store.deleteJobs({ finishedBefore: ENDED + 1, limit: 2 }, 0)).toHaveLength(1);
    });

    it('while a job that needs one is created either refuses the new job or keeps the old one', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      for (let n = 10; n < 40; n += 2) {
        const [old, young] = [jobId(n), jobId(n + 1)];
        await scene.queuedJob({}, { id: old });
        await scene.move(['queued'], 'cancelled', old);
        const [made, deleted] = await Promise.allSettled([
          scene.queuedJob({ needs: [old] }, { id: young }),
          store.deleteJobs({ ids: [old] }, 0),
        ]);
        expect(deleted.status).toBe('fulfilled');
        const isThere = (await store.findJob(old)) !== null;
        expect(made.status).toBe(isThere ? 'fulfilled' : 'rejected');
        if (made.status === 'rejected') expect(made.reason).toMatchObject({ code: 'NOT_FOUND' });
      }
    });

    it('works in batches, and their ids cannot be reused', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.queuedJob({ shards: { count: 25 } }, { id: A });
      await scene.move(['queued'], 'cancelled', A);
      await scene.runningJob({}, { id: B });
      await done(scene, B);
      await store.deleteJobs({ ids: [A, B] }, 0);
      for (const id of [A, B]) await expect(scene.queuedJob({}, { id })).rejects.toMatchObject({ code: 'CONFLICT' });
      await clear(scene, 10);
      expect(await store.shardsOf(A)).toEqual([]);
      // Its manifest is in the log, so it could never be sealed again.
      await expect(scene.queuedJob({}, { id: B })).rejects.toMatchObject({ code: 'CONFLICT' });
      expect(await store.findJob(B)).toBeNull();
    });
  });

  it('old completions, usage and batches are deleted, batches with their results and result files', async () => {
    const { store } = await Scene.open(open);
    const answer = { tenant: 'acme', modelName: 'tiny', device: 'a', publicKey: 'k', statement: '{}', signature: 's', finding: null };
    await store.recordAnswers([{ ...answer, id: 'old', at: 9 }, { ...answer, id: 'young', at: 10 }]); // prettier-ignore
    await store.recordUsage([{ ...USED, id: 'old', at: 4 }, { ...USED, id: 'young', at: 5 }]); // prettier-ignore
    const batch = { tenant: 'acme', apiKey: 'k', open: false, createdAt: 2, body: '{}' };
    const file = { tenant: 'acme', purpose: 'batch_output', filename: 'f', ...object('f'), createdAt: 2 };
    for (const id of ['in', 'out', 'errors', 'other']) await store.saveFile({ ...file, id });
    await store.saveBatch({ ...batch, id: 'old', body: '{"input_file_id":"in","output_file_id":"out","error_file_id":"errors"}' });
    await store.saveBatch({ ...batch, id: 'open', open: true });
    await store.saveBatch({ ...batch, id: 'young', createdAt: 3, body: '{"output_file_id":"other","error_file_id":null}' });
    for (const id of ['old', 'young']) await store.recordBatchResults(id, [{ line: 0, failed: false, body: '{}' }]);

    const before = { answers: 10, usage: 5, batches: 3 };
    const one = { answers: 1, usage: 1, batches: 1 };
    expect(await store.pruneInferenceRecords(before, true)).toEqual(one);
    expect(await store.pruneInferenceRecords(before, false)).toEqual(one);
    expect(await store.pruneInferenceRecords(before, false)).toEqual({ answers: 0, usage: 0, batches: 0 });
    expect([await store.findAnswer('old'), (await store.findAnswer('young'))?.id]).toEqual([null, 'young']);
    expect(await store.usageSums({ tenant: null, apiKey: null, from: 0, to: 100 })).toMatchObject([{ requests: 1 }]);
    expect(new Set((await store.listBatches('acme', 9)).map(({ id }) => id))).toEqual(new Set(['open', 'young']));
    expect([await store.answeredLines('old'), (await store.answeredLines('young')).length]).toEqual([[], 1]);
    expect(new Set((await store.listFiles('acme')).map(({ id }) => id))).toEqual(new Set(['in', 'other']));
  });
}
