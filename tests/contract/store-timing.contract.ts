import { describe, expect, it } from 'vitest';

import { measureTiming } from '#actors/job/advice/measure-timing.ts';
import { timingText } from '#contract/api/words/timing-words.ts';
import type { Lease } from '#store/claims.ts';
import type { JobRow } from '#store/rows.ts';

import { JOB, jobId, type OpenStore, Scene } from './store-scene.ts';

function report({ store }: Scene, { job, index, fence, device }: Lease, seconds: number): Promise<void> {
  return store.recordAttemptReports([
    { job, index, attempt: fence.seq, device, logs: [], usage: { exitCode: 0, seconds, peakMemoryBytes: 1 } },
  ]);
}

export function storeTimingContract(open: OpenStore): void {
  /** The line of a job that is submitted at 1s and leased at 2s. The job `jobId(2)` has ended at 9s. */
  async function lineOf(times: readonly number[], endSeconds: number, changes: Partial<JobRow> = {}, fields: object = {}) {
    const scene = await Scene.open(open);
    await scene.queuedJob({}, { id: jobId(2) });
    await scene.move(['queued'], 'done', jobId(2));
    const job = await scene.runningJob({ shards: { count: times.length }, quorum: 1 });
    for (const lease of await scene.claim(['a'])) await report(scene, lease, times[lease.index] ?? 0);
    const timing = await measureTiming(scene.store, { ...job, ...changes, spec: { ...job.spec, ...fields } }, endSeconds * 1_000);
    if (timing !== null) await scene.store.recordTiming(JOB, scene.epoch(), timing);
    return timingText({ ...(await scene.store.findJob(JOB)), shards: times.length });
  }

  describe('the timing of a job', () => {
    it('counts each shard once, and no attempt that was stopped', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 2 }, quorum: 3 });
      expect(await scene.store.shardTimes(JOB)).toBeNull();
      for (const lease of await scene.claim(['a', 'b', 'c'])) {
        await report(scene, lease, lease.device === 'c' ? 99 : 2 + lease.index);
        await scene.one(lease.device === 'c' ? scene.end(lease, 'released') : scene.vote(lease));
      }
      expect(await scene.store.shardTimes(JOB)).toEqual({ shards: 2, seconds: 5, firstShard: 0, longestShard: 1, longestSeconds: 3 });
    });

    const upload = { startedAt: -9_000, finishedAt: 9_000, objects: 2, bytes: 2, totalBytes: 2, readyShards: 2 };
    it.each<[string | null, Parameters<typeof lineOf>]>([
      [null, [[9, 9], 11]],
      [null, [[30], 41]],
      ['took 11s; its shards add up to 27s, 2.5 times as long', [[9, 9, 9], 12]],
      ['took 40s; its shards add up to 36s; shard 1 alone took 30s', [[3, 30, 3], 41]],
      ['took 20s; its shards add up to 2s; the upload took 18s', [[1, 1], 11, { upload }]],
      ['took 25s; its shards add up to 2s; the wait in the queue took 22s', [[1, 1], 5, { submittedAt: -20_000 }]],
      ['took 11s; its shards add up to 2s; the wait for earlier jobs took 8s', [[1, 1], 12, {}, { needs: [jobId(2)] }]],
      [
        'took 11s; its shards add up to 2s; the build of its environment took 8s',
        [[1, 1], 12, {}, { environmentBuild: { job: jobId(2) } }],
      ],
    ])('reads: %s', async (line, given) => expect(await lineOf(...given)).toBe(line));
  });
}
