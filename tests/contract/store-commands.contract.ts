import { describe, expect, it } from 'vitest';

import { type AttemptUsage, LOG_HEAD_BYTES, LOG_TAIL_BYTES, type LogStream } from '#contract/agent/attempt-report.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { LogQuery, NewAttemptReport } from '#store/attempt-reports.ts';
import { commandHashOf } from '#store/reused-shards.ts';

import { JOB, jobId, object, type OpenStore, Scene, spec } from './store-scene.ts';

const ALL: LogQuery = { index: null, streams: ['stdout', 'stderr'], after: null };

function report(index: number, attempt: number, stream: LogStream, offset: number, bytes: Buffer | string): NewAttemptReport {
  return { job: JOB, index, attempt, device: 'a', logs: [{ stream, offset, bytes: Buffer.from(bytes) }] };
}

/** The contract for command jobs: logs, usage, a limit on parallel attempts, and failed and inherited shards. */
export function storeCommandsContract(open: OpenStore): void {
  describe('command jobs', () => {
    it('keeps the files of a failed attempt from the sweep until the job is deleted', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 1 } });
      const failedFiles = { sha256: 'f1'.repeat(32), size: 2 ** 31 + 1 };
      const last = { ...report(0, 7, 'stderr', 0, 'e'), usage: { exitCode: 3, seconds: 1, peakMemoryBytes: 1 } };
      await store.recordObjects([failedFiles], 1);
      await store.recordAttemptReports([{ ...last, failedFiles }]);
      await store.recordAttemptReports([last]);
      expect(await store.attemptReports(JOB, { from: 0, to: 1 })).toMatchObject([{ failedFiles }]);
      await scene.move(['running'], 'failed');
      expect(await store.findUnwanted(2, 10)).not.toContain(failedFiles.sha256);
      expect((await store.objectUsers([failedFiles.sha256])).get(failedFiles.sha256)).toEqual([`job ${JOB}`]);
      await store.deleteJobs({ ids: [JOB] }, 0);
      while (await store.clearDeleted(1));
      expect(await store.findUnwanted(2, 10)).toContain(failedFiles.sha256);
    });

    it('stores the attachments of votes, and keeps a large one from the sweep until the job is deleted', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 3 }, quorum: 1 });
      const attachment = object('files', 2 ** 31 + 1);
      const attached = [{}, { attachment: object('few'), attachmentBytes: new Uint8Array([0, 1, 2]) }, { attachment }];
      await store.recordObjects([attachment], 1);
      const leases = await scene.claim(['a']);
      for (const lease of leases) {
        expect(await store.hasAttachments(JOB)).toBe(lease.index > 1);
        await store.commit([scene.vote(lease, 'accept', attached[lease.index])]);
      }
      expect(await store.votesOf(JOB, null)).toEqual(leases.map((lease) => scene.voteRow(lease, attached[lease.index])));
      await scene.move(['running'], 'failed');
      expect(await store.findUnwanted(2, 10)).not.toContain(attachment.sha256);
      expect((await store.objectUsers([attachment.sha256])).get(attachment.sha256)).toEqual([`job ${JOB}`]);
      await store.deleteJobs({ ids: [JOB] }, 0);
      while (await store.clearDeleted(1));
      expect(await store.findUnwanted(2, 10)).toContain(attachment.sha256);
    });

    it('keeps logs by arrival and by position, and usage, until the job is deleted', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 2 } });
      const usage: Required<AttemptUsage> = { exitCode: 3, seconds: 1.5, peakMemoryBytes: 2 ** 33 };
      const first = [
        { ...report(1, 7, 'stdout', 0, 'b\0'), progress: 0.5 },
        report(0, 9, 'stdout', 0, 'a'),
        { ...report(0, 1, 'stdout', 0, 'x'), job: jobId(9) },
      ];
      await store.recordAttemptReports(first);
      await store.recordAttemptReports([...first, { ...report(1, 7, 'stderr', 0, 'e'), usage }]);
      const texts = async (query: Partial<LogQuery>) =>
        (await store.readLogs(JOB, { ...ALL, ...query })).map(({ bytes }) => Buffer.from(bytes).toString());
      expect(await texts({})).toEqual(['a', 'e', 'b\0']);
      expect(await texts({ after: 0 })).toEqual(['b\0', 'a', 'e']);
      expect(await texts({ after: { index: 1, attempt: 7, stream: 'stderr', offset: 0 } })).toEqual(['b\0']);
      expect(await texts({ index: 1, streams: ['stderr'] })).toEqual(['e']);
      expect(await texts({ after: (await store.readLogs(JOB, { ...ALL, after: 0 }))[1]?.id ?? 0 })).toEqual(['e']);
      expect(await store.attemptReports(JOB, { from: 0, to: 2 })).toEqual([{ index: 1, attempt: 7, device: 'a', progress: 0.5, ...usage }]);

      await scene.move(['running'], 'cancelled');
      await store.deleteJobs({ ids: [JOB] }, 0);
      while (await store.clearDeleted(1));
      expect([await texts({}), await store.attemptReports(JOB, { from: 0, to: 2 })]).toEqual([[], []]);
    });

    it('stores the report of a vote in the same commit, and neither if the epoch is stale', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 1 }, quorum: 1 });
      const [lease] = await scene.claim(['a']);
      const usage = { exitCode: 0, seconds: 1, peakMemoryBytes: 5 };
      const change = { ...scene.vote(lease, 'accept'), report: { ...report(0, lease.fence.seq, 'stdout', 0, ''), usage } };
      const stored = async () => [await scene.store.readLogs(JOB, ALL), await scene.store.attemptReports(JOB, { from: 0, to: 1 })];
      await expect(scene.one({ ...change, epoch: change.epoch - 1 })).rejects.toThrow(/epoch/);
      expect(await stored()).toEqual([[], []]);
      for (let n = 0; n < 2; n++) await scene.one(change);
      expect(await stored()).toMatchObject([[{ stream: 'stdout', bytes: { length: 0 } }], [usage]]);
    });

    it('keeps only the head and the tail of a long log', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob();
      const size = LOG_TAIL_BYTES / 2;
      for (let n = 0; n < 8; n++) await scene.store.recordAttemptReports([report(0, 1, 'stderr', n * size, Buffer.alloc(size, n))]);
      const offsets = (await scene.store.readLogs(JOB, ALL)).map(({ offset }) => offset);
      expect(offsets).toEqual([0, LOG_HEAD_BYTES / 2, 6 * size, 7 * size]);
    });

    it('leases no more than maxParallel, even to concurrent claims, and leaves the slots to other jobs', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 10 }, quorum: 2, maxParallel: 3 });
      await scene.runningJob({ shards: { count: 2 }, quorum: 1 }, { id: jobId(2), at: 1_500 });
      const leases = (await Promise.all([scene.claim(['a', 'b'], { limit: 5 }), scene.claim(['a', 'b'], { limit: 5 })])).flat();
      const [first, ...others] = leases.filter(({ job }) => job === JOB);
      expect([others.length, leases.length]).toEqual([2, 5]);
      expect(await scene.claim(['a', 'b'])).toEqual([]);
      if (first) await scene.one(scene.vote(first));
      expect(await scene.claim(['a', 'b'])).toHaveLength(1);
    });

    it('defers the shards of doubted failures until their rulings, which may be repeated', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 3 }, quorum: 1 });
      const leases = await scene.claim(['a']);
      const doubts = leases.map((lease) => ({ ...scene.end(lease, 'failed'), failShardAt: 1, deferShardAt: 1 }));
      const rulings = (['check', 'overrule', 'uphold'] as const).flatMap((ruling, n) =>
        doubts
          .slice(n, n + 1)
          .map(({ partition, epoch, fence }) => ({ type: 'rule', partition, epoch, fence, ruling, failShardAt: 1 }) as const),
      );
      for (const applied of [true, false])
        expect(await store.commit(doubts)).toEqual(leases.map(() => ({ applied, shardState: 'leased', failures: 1, isDoubted: true })));
      expect(await scene.claim(['b'])).toEqual([]);
      for (const applied of [true, false])
        expect(await store.commit(rulings)).toEqual([
          { applied: true, shardState: 'leased', failures: 1, isDoubted: true },
          { applied, shardState: 'leased', failures: 0 },
          { applied, shardState: 'failed', failures: 1 },
        ]);
      const again = await scene.claim(['b']);
      expect(again.map(({ index }) => index)).toEqual([0, 1]);
      await store.commit(again.map((lease) => scene.vote(lease, 'accept')));
      const { lastResults, failures } = await store.faultEvidence(JOB);
      expect([...lastResults]).toEqual([['b', expect.any(Number)]]);
      expect(failures.map(({ index, device, doubt }) => `${index} ${device} ${doubt}`)).toEqual(['0 a doubted', '1 a overruled']);
      expect(await store.historyOf(JOB, { index: 1, limit: 9, trouble: true })).toMatchObject([{ event: 'failed', overruled: true }]);
      const at = failures[1]?.at ?? 0;
      expect(await store.overruledFailures(at)).toMatchObject([{ device: 'a', job: JOB, isRunning: true, failures: 1, at }]);
      expect(await store.overruledFailures(at + 1)).toEqual([]);
    });

    it('fails a shard with its last attempt, seals the job as failed, and keeps it for a retry that inherits from it', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 2 }, quorum: 1 });
      const [good, bad] = await scene.claim(['a']);
      if (!good || !bad) throw new Error('nothing leased');
      const manifest = { job: JOB, body: '{}', signature: 's', sealedAt: 5_000 };
      await scene.one(scene.vote(good, 'accept'));
      expect(await store.seal(manifest, scene.epoch(), 'too early')).toBe(false);
      expect(await scene.one({ ...scene.end(bad, 'failed'), failShardAt: 1 })).toMatchObject({ shardState: 'failed' });
      expect(await scene.claim(['a', 'b'])).toEqual([]);
      expect(await store.seal(manifest, scene.epoch())).toBe(false);
      for (let again = 0; again < 2; again++) expect(await store.seal(manifest, scene.epoch(), 'one failed')).toBe(true);
      await store.saveWarnings(JOB, [{ code: 'grid', text: 'careful' }]);
      await store.saveWarnings(JOB, []);
      expect(await store.findJob(JOB)).not.toHaveProperty('warnings');
      await store.saveWarnings(JOB, [{ code: 'temporary', text: 'not\0' }]);
      const warnings = [{ code: 'temporary', text: 'not\uFFFD' }];
      expect(await store.findJob(JOB)).toMatchObject({ state: 'failed', reason: 'one failed', finishedAt: 5_000, warnings });
      expect(await store.listJobs({ tenant: null, limit: 1 }, 0)).toMatchObject([{ warnings }]);
      const entered = [
        { shard: 1, attempt: 7 },
        { shard: 0, attempt: 2 },
      ];
      const [one, other] = ['a', 'b'].map((name) => ({ name, sha256: name, settings: '' }));
      await store.addCalledModels(JOB, []);
      expect(await store.findJob(JOB)).not.toHaveProperty('calledModels');
      for (const models of [[one], [one], [one, other]]) await store.addCalledModels(JOB, models);
      expect((await store.findJob(JOB))?.calledModels).toEqual([one, other]);
      for (const mark of entered) await store.markEntered(JOB, mark);
      expect([await store.findJob(JOB), ...(await store.listJobs({ tenant: null, limit: 1 }, 0))]).toMatchObject([
        { entered },
        { entered },
      ]);
      expect((await store.shardsOf(JOB)).map(({ state }) => state)).toEqual(['provisional', 'failed']);

      const id = jobId(2);
      const inherited = [{ index: 0, output: object('out'), decided: { by: 'core', belief: null } as const }];
      const retry = { ...spec({ shards: { count: 2 }, quorum: 1 }), retryOf: JOB, inheritedShards: 1 };
      await store.createJob({ id, tenant: 'acme', submittedBy: 'ann', spec: retry, at: 6_000, inherited }, scene.epoch(id));
      await scene.move(['queued'], 'running', id);
      expect(await scene.shard(0, id)).toMatchObject({ state: 'provisional', ...inherited[0] });
      expect(await scene.claim(['a'])).toMatchObject([{ job: id, index: 1 }]);
      await scene.move(['running'], 'cancelled', id);
      expect([await store.deleteJobs({ ids: [JOB] }, 0), await store.neededBy(JOB)]).toEqual([[], id]);
      expect([await store.deleteJobs({ ids: [id] }, 0), await store.deleteJobs({ ids: [JOB] }, 0)]).toEqual([[id], [JOB]]);
    });

    it('finds finished jobs by their command, and keeps reused votes and outputs until the reusing job is deleted', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const command = JobSpec.parse({ version: 1, name: 'c', run: 'work', shards: { count: 3 }, cache: true });
      const hash = commandHashOf(command) ?? '';
      await store.createJob({ id: JOB, tenant: 'acme', submittedBy: 'ann', spec: command, at: 1_000 }, scene.epoch());
      const output = object('large');
      const common = { job: jobId(9), shardId: 1, device: 'a', output, signature: 's', refusal: null, at: 5 };
      const vote = (index: number, bytes: Uint8Array | null) => ({
        ...common,
        fence: { epoch: 1, seq: index },
        index,
        bytes,
        signed: { shard: 8, inputDigest: hash },
      });
      const shards = [vote(2, null), vote(0, Uint8Array.of(0, 255))].map((each) => ({
        index: each.index,
        from: { job: each.job, index: 8 },
        output,
        votes: [each],
      }));
      await store.recordObjects([output], 1);
      const reuse = () => store.reuseShards(JOB, scene.epoch(), { ...command, reusedShards: 2 }, shards);
      expect(await store.listJobs({ tenant: null, limit: 1 }, 0)).toHaveLength(1);
      expect([await reuse(), await reuse()]).toEqual([true, false]);
      expect(await store.listJobs({ tenant: null, limit: 1 }, 0)).toMatchObject([{ outline: { reused: 2 } }]);
      expect(await store.reusedVotes(JOB, null)).toEqual([vote(0, Uint8Array.of(0, 255)), vote(2, null)]);
      expect(await store.reusedVotes(JOB, { from: 1, to: 3 })).toEqual([vote(2, null)]);
      await scene.move(['queued'], 'running');
      expect(await scene.claim(['a'])).toMatchObject([{ index: 1 }]);
      const finished = (tenant: string, name: string) => store.finishedJobsOf({ tenant, name }, hash, 5);
      expect(await finished('acme', 'ann')).toEqual([]);
      await scene.move(['running'], 'cancelled');
      expect([await finished('acme', 'ann'), await finished('acme', 'bob'), await finished('other', 'ann')]).toEqual([[JOB], [], []]);
      await store.grantObjects('acme', [output], 0);
      const results = (name: string) => store.ownedObjects('acme', [output.sha256], name);
      expect([await results('ann'), await results('bob')]).toEqual([new Set([output.sha256]), new Set()]);
      await store.setTenantPolicy('acme', { weight: 1, maxRunning: null, maxGpus: null, shareWork: true }, 0);
      expect(await finished('acme', 'bob')).toEqual([JOB]);
      expect(await store.objectUsers([output.sha256])).toEqual(new Map([[output.sha256, [`job ${JOB}`]]]));
      await store.deleteJobs({ ids: [JOB] }, 0);
      expect(await store.findUnwanted(2, 10)).toContain(output.sha256);
      while (await store.clearDeleted(100));
      expect(await store.reusedVotes(JOB, null)).toEqual([]);
    });
  });
}
