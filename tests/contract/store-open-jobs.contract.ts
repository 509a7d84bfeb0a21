import { describe, expect, it } from 'vitest';

import { MAX_INLINE_STDERR_BYTES } from '#contract/api/open-jobs.ts';
import { type AppendedShard, OUTCOME_PAGE_BYTES } from '#store/appended-shards.ts';
import type { NewAttemptReport } from '#store/attempt-reports.ts';
import type { Lease } from '#store/claims.ts';
import { StaleEpoch } from '#store/store.ts';

import { JOB, jobId, object, type OpenStore, Scene } from './store-scene.ts';

const OPEN = { kind: 'process', module: undefined, shards: undefined, run: 'work', open: {} };

function shardsFrom(first: number, length: number): AppendedShard[] {
  return Array.from({ length }, (_, n) => {
    const index = first + n;
    const bytes = Uint8Array.from({ length: index % 3 }, (__, i) => 255 * i);
    return { index, input: object(`in ${index}`, bytes.length), bytes, bundles: [], digest: `digest ${index}` };
  });
}

function stderrOf({ index, fence, device }: Lease, ...chunks: (readonly [offset: number, bytes: Buffer])[]): NewAttemptReport {
  const logs = chunks.map(([offset, bytes]) => ({ stream: 'stderr' as const, offset, bytes }));
  return { job: JOB, index, attempt: fence.seq, device, logs, usage: { exitCode: 3, seconds: 1.5, peakMemoryBytes: null } };
}

async function sceneOf(open: OpenStore, shards: number): Promise<Scene> {
  const scene = await Scene.open(open);
  await scene.runningJob(OPEN);
  expect(await scene.store.appendShards(JOB, scene.epoch(), shardsFrom(0, shards))).toBe(shards);
  return scene;
}

/** The contract for open jobs: appended shards, their outcomes, and closing. */
export function storeOpenJobsContract(open: OpenStore): void {
  describe('open jobs', () => {
    it('appends shards only at the end, once, and leases them like any other', async () => {
      const scene = await sceneOf(open, 2);
      const { store } = scene;
      const append = (first: number, length: number) => store.appendShards(JOB, scene.epoch(), shardsFrom(first, length));
      expect((await scene.claim(['a'])).map(({ index }) => index)).toEqual([0, 1]);
      expect([await append(0, 2), await append(3, 1), ...(await Promise.all([append(2, 3), append(2, 3)]))]).toEqual([2, 2, 5, 5]);
      await expect(store.appendShards(JOB, scene.epoch() + 1, shardsFrom(5, 1))).rejects.toThrow(StaleEpoch);
      expect((await scene.claim(['a'], { limit: 2 })).map(({ index }) => index)).toEqual([2, 3]);
      expect((await store.tallyJobs([JOB])).get(JOB)?.counts).toMatchObject({ leased: 4, pending: 1 });
      expect((await store.activateJob(JOB, scene.epoch()))?.states).toHaveLength(5);
      const stored = await store.appendedShards(JOB, [4, 3, 2, 5, 2 ** 40]);
      expect(stored.map((shard) => ({ ...shard, bytes: shard.bytes && Uint8Array.from(shard.bytes) }))).toEqual(shardsFrom(2, 3));
      expect(await store.appendedDigests(JOB, [1, 9])).toEqual(new Map([[1, 'digest 1']]));
    });

    it('appends and leases one shard in one commit, only where a claim could lease it at once', async () => {
      const scene = await sceneOf(open, 1);
      const { store } = scene;
      const append = (index: number, job = JOB, epoch = scene.epoch(job)) =>
        store.appendLeased({ job, epoch, shard: shardsFrom(index, 1)[0] ?? expect.unreachable() }, 'a', 2_000);
      expect(await append(1)).toBeNull();
      const first = await scene.lease('a');
      expect([await append(0), await append(2), await append(1, JOB, scene.epoch() + 1)]).toEqual([null, null, null]);
      const [lease, ...more] = (await Promise.all([append(1), append(1)])).filter((one) => one !== null);
      expect([lease, more]).toEqual([
        { ...first, index: 1, shardId: expect.any(Number), fence: { ...first.fence, seq: expect.any(Number) } },
        [],
      ]);
      expect(await store.appendShards(JOB, scene.epoch(), shardsFrom(1, 1))).toBe(2);
      expect(await scene.claim(['b'])).toEqual([]);
      expect(await store.attemptsOf(JOB, 1)).toMatchObject([{ fence: lease?.fence, device: 'a', state: 'leased', leasedAt: 2_000 }]);
      const stored = await store.appendedShards(JOB, [1]);
      expect(stored.map((shard) => ({ ...shard, bytes: shard.bytes && Uint8Array.from(shard.bytes) }))).toEqual(shardsFrom(1, 1));
      await scene.one(scene.end(lease ?? expect.unreachable(), 'released'));
      expect(await scene.lease('b')).toMatchObject({ index: 1, shardId: lease?.shardId });

      await scene.queuedJob(OPEN, { id: jobId(2) });
      await scene.runningJob({ ...OPEN, quorum: 2 }, { id: jobId(3) });
      await scene.runningJob(OPEN, { id: jobId(4), tenant: 'limited' });
      await store.setTenantPolicy('limited', { weight: 1, maxRunning: 5, maxGpus: null }, 1);
      for (const n of [2, 3, 4, 5]) expect(await append(0, jobId(n))).toBeNull();
      await store.closeJob(JOB, scene.epoch(), 2);
      expect(await append(2)).toBeNull();
    });

    it('stores a vote that is committed alone like one in a batch, and only under its fence and epoch', async () => {
      const scene = await sceneOf(open, 3);
      const { store } = scene;
      const leases = [await scene.lease('a'), await scene.lease('a'), await scene.lease('a')] as const;
      const [alone, ...others] = leases;
      const vote = (lease: Lease, changes = {}) => ({ ...scene.vote(lease, 'accept', changes), seconds: 0.25, report: stderrOf(lease) });
      await expect(scene.one({ ...vote(alone), epoch: scene.epoch() + 1 })).rejects.toThrow(StaleEpoch);
      for (const wrong of [{ device: 'b' }, { fence: others[0].fence }, { fence: { ...alone.fence, epoch: alone.fence.epoch + 1 } }])
        expect(await scene.one(vote(alone, wrong))).toMatchObject({ applied: false });
      const [outcome] = await store.commit(others.map((lease) => vote(lease)));
      expect([await scene.one(vote(alone)), await scene.one(vote(alone))]).toEqual([outcome, outcome]);
      const rows = [await store.votesOf(JOB, null), await store.attemptsOf(JOB, null), await store.shardOutcomes(JOB, [0, 1, 2])];
      for (const [one, other] of [...rows, await store.attemptReports(JOB, { from: 0, to: 3 })]) {
        const keys = { index: 0, shardId: 0, fence: 0, attempt: 0, signature: 0 };
        expect({ ...(one ?? expect.unreachable()), ...keys }).toEqual({ ...other, ...keys });
      }
      expect(await store.votesOf(JOB, 0)).toMatchObject([{ fence: alone.fence, signature: scene.voteRow(alone).signature }]);
      await store.sumUsage();
      const totals = await store.usageTotals({ dimension: 'key', from: 0, to: Date.UTC(2100, 0), groupBy: [] });
      expect(totals).toMatchObject([{ shards: 3, coreSeconds: 0.75 }]);
    });

    it('takes no shards for a job that is closed, has ended or is no open job', async () => {
      const scene = await sceneOf(open, 2);
      const { store } = scene;
      const close = (shards: number, id = JOB) => store.closeJob(id, scene.epoch(id), shards);
      const outline = async () => (await store.listJobs({ tenant: null, limit: 1 }, 0))[0]?.outline;
      expect(await outline()).toMatchObject({ open: { closed: false } });
      expect([await close(1), await close(2), await close(2)]).toEqual([false, true, true]);
      expect(await outline()).toMatchObject({ shards: 2, open: { closed: true } });
      const [ended, ordinary] = [jobId(2), jobId(3)];
      await scene.runningJob(OPEN, { id: ended });
      await scene.move(['running'], 'cancelled', ended);
      await scene.runningJob({ shards: { count: 2 } }, { id: ordinary });
      for (const [id, count] of [
        [JOB, 2],
        [ended, 0],
        [ordinary, 2],
        [jobId(4), 0],
      ] as const) {
        expect(await store.appendShards(id, scene.epoch(id), shardsFrom(count, 1))).toBeNull();
        expect(await close(count, id)).toBe(id === JOB);
      }
    });

    it('keeps a job closed when its environment is resolved afterwards', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const { spec } = await scene.queuedJob(OPEN);
      await store.appendShards(JOB, scene.epoch(), shardsFrom(0, 2));
      await store.closeJob(JOB, scene.epoch(), 2);
      expect(await store.resolveSpec(JOB, scene.epoch(), { ...spec, name: 'resolved' })).toBe(true);
      expect((await store.findJob(JOB))?.spec).toMatchObject({ name: 'resolved', shards: { count: 2 } });
    });

    it('gives the outcomes of finished shards, with the attempt that decided each', async () => {
      const scene = await sceneOf(open, 7);
      const { store } = scene;
      await scene.enrolled('a');
      // Votes with one signature keep their shards in one row.
      const together = await scene.claim(['a'], { limit: 3 });
      const leaves = new Uint8Array(3 * 32);
      const vote = (lease: Lease) => ({ output: object(`out ${lease.index}`), bytes: Uint8Array.of(lease.index), signature: 's' });
      await store.commit(together.map((lease, index) => scene.vote(lease, 'accept', { ...vote(lease), batch: { leaves, index } })));
      const lost = await scene.lease('a');
      await scene.one(scene.end(lost, 'released'));
      const [again, failing] = [await scene.lease('b'), await scene.lease('b')];
      await scene.lease('b');
      await scene.one(scene.vote(again, 'accept', { bytes: null }));
      await scene.one({ ...scene.end(failing, 'failed', 'exit code 3'), failShardAt: 1 });
      const long = Buffer.alloc(MAX_INLINE_STDERR_BYTES, 'x');
      await store.recordAttemptReports([
        stderrOf(lost, [0, Buffer.from('of another attempt')]),
        stderrOf(failing, [0, Buffer.from('cut')], [3, long], [3 + long.length, Buffer.from('end')]),
        ...together.slice(1, 2).map((lease) => stderrOf(lease, [0, Buffer.from('note')])),
      ]);

      const outcomes = await store.shardOutcomes(JOB, [1, 2, 3, 4, 5, 6, 7]);
      const plain = { reason: null, device: 'a', deviceName: 'a', exitCode: null, seconds: null, stderr: '', stderrSize: 0 };
      const reported = { exitCode: 3, seconds: 1.5 };
      const failure = { cause: 'other', message: 'exit code 3' };
      const failed = { reason: 'exit code 3', stderr: `${'x'.repeat(long.length - 3)}end`, stderrSize: long.length + 6, ...reported };
      expect(
        outcomes.map(({ bytes, stderr, ...rest }) => ({ ...rest, bytes: bytes && [...bytes], stderr: Buffer.from(stderr).toString() })),
      ).toEqual([
        { ...plain, index: 1, output: object('out 1'), bytes: [1], stderr: 'note', stderrSize: 4, ...reported },
        { ...plain, index: 2, output: object('out 2'), bytes: [2] },
        { ...plain, index: 3, output: object('out'), bytes: null, device: 'b', deviceName: null },
        { ...plain, index: 4, output: null, bytes: null, device: 'b', deviceName: null, ...failed, failure },
      ]);
    });

    it('keeps the fields of the failures of attempts and jobs, with any text', async () => {
      const scene = await sceneOf(open, 1);
      const { store } = scene;
      const fields = (text: string) => ({ cause: 'exit', message: text, item: 2, quote: { stream: 'stderr', text } }) as const;
      await scene.one({ ...scene.end(await scene.lease('a'), 'failed'), failure: fields('"\\\0\ud800'), failShardAt: 1 });
      const failure = fields('"\\\uFFFD\uFFFD');
      expect(await store.attemptsOf(JOB, 0)).toMatchObject([{ failure }]);
      expect(await store.shardOutcomes(JOB, [0])).toMatchObject([{ failure }]);
      await store.moveJob(JOB, scene.epoch(), ['queued', 'running'], 'failed', 'why', 1, { shard: 0, message: '\0' });
      const listed = await store.listJobs({ tenant: null, limit: 1 }, 1);
      for (const job of [await store.findJob(JOB), listed[0]]) expect(job?.failure).toEqual({ shard: 0, message: '\uFFFD' });
    });

    it('ends a page of outcomes when their logs have reached the limit', async () => {
      const fitting = OUTCOME_PAGE_BYTES / MAX_INLINE_STDERR_BYTES;
      const scene = await sceneOf(open, fitting + 1);
      const leases = await scene.claim(['a']);
      await scene.store.commit(leases.map((lease) => scene.vote(lease, 'accept')));
      await scene.store.recordAttemptReports(leases.map((lease) => stderrOf(lease, [0, Buffer.alloc(MAX_INLINE_STDERR_BYTES)])));
      expect(
        await scene.store.shardOutcomes(
          JOB,
          leases.map(({ index }) => index),
        ),
      ).toHaveLength(fitting);
    });

    it('keeps the objects of appended shards from the sweep until the job is deleted', async () => {
      const scene = await sceneOf(open, 1);
      const { store } = scene;
      const [input, bundle] = [object('input', 2 ** 31 + 1), object('bundle')];
      const shard = { index: 1, input, bytes: null, bundles: [{ object: bundle, readOnly: true }], digest: 'd' };
      await store.recordObjects([input, bundle], 1);
      await store.appendShards(JOB, scene.epoch(), [shard]);
      expect(await store.appendedShards(JOB, [1])).toEqual([shard]);
      await scene.move(['running'], 'cancelled');
      expect(await store.findUnwanted(2, 10)).toEqual([]);
      expect([...(await store.objectUsers([input.sha256, bundle.sha256])).values()]).toEqual([[`job ${JOB}`], [`job ${JOB}`]]);
      await store.deleteJobs({ ids: [JOB] }, 0);
      expect(await store.findUnwanted(2, 10)).toHaveLength(2);
      while (await store.clearDeleted(1));
      expect(await store.appendedShards(JOB, [0, 1])).toEqual([]);
    });
  });
}
