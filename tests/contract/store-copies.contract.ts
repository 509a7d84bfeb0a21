import { describe, expect, it } from 'vitest';

import type { Candidate, Lease } from '#store/claims.ts';
import { DISPLACED } from '#store/history.ts';

import { type OpenStore, Scene } from './store-scene.ts';

export function storeCopiesContract(open: OpenStore): void {
  describe('copies of an attempt', () => {
    it('are leased once for a request, within the limits, and replace each other', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 1 }, maxParallel: 2 });
      const original = await scene.lease('a');
      expect(await scene.copy(original, 'a')).toEqual([]);
      const [copy] = (await scene.copy(original, 'b')) as [Lease];
      expect([copy.copyOf, await scene.copy(original, 'c'), await scene.copy(original, 'c', 2)]).toEqual([original.fence.seq, [], []]);
      await scene.one(scene.end(original, 'released'));
      expect([(await scene.shard()).wanted, await scene.copy(original, 'c', 2)]).toEqual([0, []]);
      await scene.one(scene.end(copy, 'released'));
      expect((await scene.shard()).wanted).toBe(1);
    });

    it('are summed with the suspensions, restarts and lost time of their job', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 1 } });
      const [{ store }, first] = [scene, await scene.lease('a')];
      const sums = () => store.countInterruptions(first.job);
      expect(await sums()).toBeNull();
      await scene.one(scene.end(first, 'released'));
      expect(await sums()).toMatchObject({ requeued: 1, restarts: 0, lostSeconds: 2 });
      const second = await scene.lease('a');
      await scene.one({ ...scene.hold(second, true, 3_000), isDisplaced: true });
      expect(await sums()).toMatchObject({ restarts: 1, suspended: 1, displaced: 1 });
      expect((await store.attemptsOf(first.job, 0)).at(-1)).toMatchObject({ state: 'leased', reason: DISPLACED });
      await scene.one(scene.hold(second, true, 3_000));
      expect(await sums()).not.toHaveProperty('displaced');
      expect(await sums()).toMatchObject({ requeued: 0, restarts: 1, suspended: 1 });
      expect(await store.runningAttempts('a')).toMatchObject([{ suspended: true }]);
      const [copy] = (await scene.copy(second, 'b')) as [Lease];
      expect(await sums()).toMatchObject({ suspended: 0, copies: 1 });
      const history = await store.historyOf(first.job, { index: 0, limit: 3, trouble: false });
      expect(history).toMatchObject([{ event: 'released' }, { copy: true }, { suspended: true }]);
      await scene.one(scene.vote(copy, 'accept', { at: 10_000 }));
      const interruptions = { suspended: 0, requeued: 0, copies: 1, restarts: 1, lostSeconds: 3, suspendedSeconds: 7 };
      expect((await store.tallyJobs([first.job])).get(first.job)).toMatchObject({ interruptions });
      expect(await store.activateJob(first.job, scene.epoch(first.job))).toMatchObject({ interruptions });
    });

    it('have the own memory limit of their shard, which later ends keep', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 1 } });
      await scene.one(Object.assign(scene.end(await scene.lease('a'), 'released'), { nextLimitMiB: 4096 }));
      await scene.one(scene.end(await scene.lease('a'), 'released'));
      const limits: unknown[] = [];
      const request = { epochs: scene.epochs, devices: ['b'], limit: 1, at: 9_000 };
      const place = ([candidate]: readonly Candidate[]) => (limits.push(candidate?.memoryMiB), []);
      await scene.store.claim({ ...request, place });
      const { job, shardId, fence } = await scene.lease('a');
      await scene.store.claim({ ...request, place, copies: [{ job, shardId, group: fence.seq, leased: 1 }] });
      expect(limits).toEqual([4096, 4096]);
    });

    it('are not needed to lower the limit of a waiting shard, or to fail it', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 1 } });
      const first = await scene.lease('a');
      const revision = { maxFailures: 3 };
      const fail = (lease: Lease) => scene.one({ ...scene.end(lease, 'failed'), revision, failShardAt: 3 });
      await scene.one({ ...scene.end(first, 'released'), nextLimitMiB: 4096 });
      await scene.one({ ...scene.end(first, 'released'), nextLimitMiB: 3000, revision });
      expect(await scene.store.grownShards(first.job)).toEqual([{ index: 0, memoryMiB: 3000, isWaiting: true, fence: first.fence }]);
      const second = await scene.lease('a');
      expect([await fail(first), await scene.store.grownShards(first.job)]).toMatchObject([{ applied: false }, [{ isWaiting: false }]]);
      await scene.one(scene.end(second, 'released'));
      expect([await fail(second), await scene.store.grownShards(first.job)]).toMatchObject([{ shardState: 'failed', failures: 3 }, []]);
      expect(await scene.store.attemptsOf(first.job, 0)).toMatchObject([{ state: 'released' }, { state: 'failed' }]);
    });

    it('include the replacement of an adopted attempt, and cast one vote together', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 2 } });
      const [silent] = (await scene.claim(['a', 'b'])) as [Lease];
      await scene.store.commit([scene.end(silent, 'suspect'), scene.hold(silent, false, 4_000)]);
      expect(await scene.claim(['c'])).toEqual([]);
      await scene.one(scene.end(silent, 'expired'));
      const replacement = await scene.lease('c');
      const outcomes = await scene.store.commit([scene.hold(silent, false, 5_000), scene.vote(replacement), scene.vote(silent)]);
      expect(outcomes.map(({ applied }) => applied)).toEqual([true, true, false]);
      expect([await scene.attemptStates(), (await scene.shard()).wanted]).toEqual([['released', 'leased', 'voted'], 0]);
    });

    it('do not let a device fall silent repeatedly, and then vote beside the replacement that it likes', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 2 } });
      const [liar] = (await scene.claim(['a', 'b'])) as [Lease];
      await scene.one(scene.end(liar, 'suspect'));
      const honest = await scene.lease('c');
      await scene.store.commit([scene.hold(liar, false, 4_000), scene.end(honest, 'released'), scene.end(liar, 'suspect')]);
      await scene.one(scene.vote(await scene.lease('d')));
      expect(await scene.one(scene.vote(liar, 'accept'))).toMatchObject({ applied: false, shardState: 'voting' });
    });
  });
}
