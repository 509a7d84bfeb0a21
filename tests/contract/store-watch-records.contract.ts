import { describe, expect, it } from 'vitest';

import { NO_RECORD, type Observation } from '#contract/agent/watch-record.ts';
import { type NewAttemptReport, RECORD_BOUNDS, type RecordBounds } from '#store/attempt-reports.ts';

import { JOB, jobId, object, type OpenStore, Scene, spec } from './store-scene.ts';

const missing = (path: string): Observation => ['missing', path, ''];

function report(index: number, exitCode: number | null, observations?: Observation[]): NewAttemptReport {
  const record = observations && { observations, seconds: 0.25, failed: exitCode !== 0 };
  const usage = { exitCode, seconds: 2, peakMemoryBytes: null };
  return { job: JOB, index, attempt: 100 * index + (exitCode ?? 0), device: 'a', logs: [], usage, record };
}

/** The contract for the records of what commands missed. */
export function storeWatchRecordsContract(open: OpenStore): void {
  describe('watch records', () => {
    it('merges the records of a job, and counts the shards that ended without one', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 6 }, quorum: 1 });
      await store.commit((await scene.claim(['a'], { limit: 3 })).map((lease) => scene.vote(lease, 'accept')));
      await store.recordAttemptReports([
        report(0, 1, [missing('before the success')]),
        report(0, 0, [missing('a'), missing('b "ü"')]),
        report(1, 0, [missing('a'), missing('b "ü"')]),
        report(2, 1, [missing('before an unwatched success')]),
        report(3, 1, [missing('a'), ['started', 'sh', 'digest']]),
        report(4, 1),
        report(5, null),
      ]);
      await store.recordAttemptReports([report(0, 0)]);
      expect(await store.watchRecord(JOB, RECORD_BOUNDS)).toEqual({
        observations: [
          { kind: 'missing', subject: 'b "ü"', detail: '', shard: 0, failed: false },
          { kind: 'missing', subject: 'a', detail: '', shard: 3, failed: true },
          { kind: 'started', subject: 'sh', detail: 'digest', shard: 3, failed: true },
        ],
        unwatched: 2,
        watchSeconds: 0.75,
        seconds: 6,
      });
      expect((await store.attemptReports(JOB, { from: 0, to: 1 }))[0]).not.toHaveProperty('record');
      expect((await store.measureStorage('acme', 5_000)).kinds.logs).toBeGreaterThan(100);
    });

    it('keeps the latest partial record of an attempt, until the last record replaces it for good', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 1 } });
      const partial = (path: string): NewAttemptReport => ({
        ...report(0, 0),
        usage: undefined,
        record: { observations: [missing(path)], seconds: 0, failed: true, isPartial: true },
      });
      async function after(...reports: NewAttemptReport[]): Promise<unknown> {
        await store.recordAttemptReports(reports);
        return store.shardRecords(JOB, { from: 0, to: 1 });
      }
      await after(partial('a'));
      expect(await after(partial('b'))).toEqual([{ shard: 0, device: 'a', observations: [missing('b')], failed: true, isPartial: true }]);
      const last = [{ shard: 0, device: 'a', observations: [missing('c')], failed: false }];
      expect(await after(report(0, 0, [missing('c')]), partial('late'))).toEqual(last);
      expect(await after(partial('later'))).toEqual(last);
    });

    it('keeps missing paths within its bounds, never a listing without its entries, and says that it left something out', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 3 } });
      const listing: Observation[] = [
        ['listed', 'd', ''],
        ['present', 'd/x', ''],
      ];
      await scene.store.recordAttemptReports([report(0, 0, listing), report(1, 0, listing), report(2, 0, [missing('m')])]);
      async function within(bounds: Partial<RecordBounds>): Promise<string[]> {
        const { observations } = await scene.store.watchRecord(JOB, { ...RECORD_BOUNDS, ...bounds });
        return observations.map(({ shard, subject }) => `${shard} ${subject}`);
      }
      expect(await within({ read: 3, observations: 3, bytes: 25 })).toEqual(['0 d', '0 d/x', '2 m']);
      expect(await within({ bytes: 24 })).toEqual(['0 bound', '0 d/x', '2 m']);
      expect(await within({ observations: 1 })).toEqual(['0 bound', '2 m']);
      expect(await within({ read: 2 })).toEqual(['0 d', '0 d/x', '2 bound']);
    });

    it('copies the records of inherited and reused results, which outlive the earlier job', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const fields = { shards: { count: 3 } };
      await scene.runningJob(fields);
      await store.recordAttemptReports([report(0, 1, [missing('failure')]), report(0, 0, [missing('a')]), report(2, 0, [missing('b')])]);
      await scene.move(['running'], 'cancelled');
      const owner = { tenant: 'acme', submittedBy: 'ann', at: 1_000 };
      const inherited = [0, 1].map((index) => ({ index, output: object('out') }));
      const retry = jobId(2);
      await store.createJob({ ...owner, id: retry, spec: { ...spec(fields), retryOf: JOB }, inherited }, scene.epoch(retry));
      await scene.move(['queued'], 'cancelled', retry);
      const cached = jobId(3);
      const cachedSpec = { ...spec(fields), cache: true };
      await store.createJob({ ...owner, id: cached, spec: cachedSpec }, scene.epoch(cached));
      const reused = inherited.map(({ index, output }) => ({ index: index + 1, output, votes: [], from: { job: retry, index } }));
      await store.reuseShards(cached, scene.epoch(cached), cachedSpec, reused);
      const copied = (shard: number) => ({ ...NO_RECORD, observations: [{ subject: 'a', shard }], unwatched: 1 });
      expect(await store.watchRecord(retry, RECORD_BOUNDS)).toMatchObject(copied(0));

      const ofShard = (shard: number, subject: string, failed = false) => ({ shard, failed, observations: [missing(subject)] });
      expect(await store.shardRecords(JOB, { from: 0, to: 2 })).toMatchObject([ofShard(0, 'a'), ofShard(0, 'failure', true)]);
      expect(await store.shardRecords(cached, { from: 1, to: 3 })).toMatchObject([ofShard(1, 'a')]);

      for (const id of [retry, JOB]) await store.deleteJobs({ ids: [id] }, 0);
      while (await store.clearDeleted(100));
      expect(await store.watchRecord(JOB, RECORD_BOUNDS)).toEqual(NO_RECORD);
      expect(await store.watchRecord(cached, RECORD_BOUNDS)).toMatchObject(copied(1));
    });
  });
}
