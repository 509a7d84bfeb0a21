import { describe, expect, it } from 'vitest';

import { DAY_MS } from '#contract/api/usage-totals.ts';
import type { Change } from '#store/changes.ts';
import type { Lease } from '#store/claims.ts';
import { NOT_NEEDED, RECLAIMED } from '#store/history.ts';
import { type Amounts, sumOfAmounts, type TotalsQuery } from '#store/usage-totals.ts';

import { greedy, JOB, jobId, object, type OpenStore, Scene, USED } from './store-scene.ts';

/** The scene leases at 2 s, votes at 3 s, ends attempts at 4 s, and moves jobs at 9 s. */

const NOTHING = sumOfAmounts([]);
const ALWAYS = { dimension: 'key', from: 0, to: Date.UTC(2100, 0), groupBy: [] } as const;

async function totals({ store }: Scene, query: Partial<TotalsQuery> = {}) {
  await store.sumUsage();
  return store.usageTotals({ ...ALWAYS, ...query });
}

async function expectTotal(scene: Scene, amounts: Partial<Amounts>): Promise<void> {
  expect(await totals(scene)).toEqual([{ ...NOTHING, ...amounts }]);
}

const timed = (change: Change, seconds: number): Change => ({ ...change, seconds }) as Change;

export function storeUsageContract(open: OpenStore): void {
  describe('usage totals', () => {
    it('count each vote once, for its measured time and at most its lease, times the cores and GPUs', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 3 }, trust: { quorum: 1 }, resources: { cores: 4, gpu: { count: 2 } } });
      const leases = await scene.claim(['a']);
      const votes = leases.map((lease, n) => timed(scene.vote(lease, 'accept'), [0.25, 0.5, 1e300][n] ?? 0));
      await scene.store.commit(votes.slice(0, 2));
      await Promise.all([scene.store.commit(votes), scene.store.sumUsage(), scene.store.sumUsage()]);
      await scene.store.commit(votes);
      await expectTotal(scene, { shards: 3, coreSeconds: 7, gpuSeconds: 3.5 });
    });

    it('count running attempts on request, without their suspensions, and not again when they end', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 3 }, trust: { quorum: 1 }, resources: { cores: 4, gpu: { count: 2 } } });
      const [suspended, resumed] = (await scene.claim(['a'])) as [Lease, Lease];
      for (const dimension of ['key', 'pool', 'device'] as const)
        expect(await totals(scene, { runningAt: 3_000, dimension })).toEqual([{ ...NOTHING, coreSeconds: 12, gpuSeconds: 6 }]);
      for (const other of [{ tenant: 'other' }, { name: 'other' }, { from: DAY_MS }])
        expect(await totals(scene, { runningAt: 3_000, ...other })).toEqual([]);
      await scene.store.commit([scene.hold(suspended, true, 3_000), scene.hold(resumed, true, 3_000), scene.hold(resumed, false, 8_000)]);
      const query = { runningAt: 9_000, groupBy: ['day'] } as const;
      const expected = [{ ...NOTHING, day: 0, coreSeconds: 40, gpuSeconds: 20 }];
      expect(await totals(scene, query)).toEqual(expected);
      await scene.move(['running'], 'cancelled');
      expect(await totals(scene, query)).toEqual(expected);
    });

    it('count interruptions and needless attempts as lost, and failures and cancelled work as used', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 7 }, trust: { quorum: 1 } });
      const [killed, drained, failed, spare, reclaimed, refused] = (await scene.claim(['a'])) as [Lease, Lease, Lease, Lease, Lease, Lease];
      const changes = [
        scene.end(killed, 'suspect'),
        { ...scene.end(killed, 'expired'), at: 8_000 },
        scene.end(drained, 'released'),
        timed(scene.end(failed, 'failed'), 0.5),
        scene.end(spare, 'released', NOT_NEEDED),
        scene.end(reclaimed, 'released', RECLAIMED),
        scene.refuse(refused),
      ];
      for (const _repeated of [1, 2]) await scene.store.commit(changes);
      await expectTotal(scene, { coreSeconds: 0.5 + 1, lostCoreSeconds: 2 + 2 + 2 });
      for (const _repeated of [1, 2]) await scene.move(['running'], 'cancelled');
      await expectTotal(scene, { coreSeconds: 1.5 + 7, lostCoreSeconds: 6 });
    });

    it('count no suspended time, and no loss for an adopted attempt', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 3 }, trust: { quorum: 1 } });
      const [released, adopted, cancelled] = (await scene.claim(['a'])) as [Lease, Lease, Lease];
      await scene.store.commit([scene.hold(released, true, 2_250), scene.hold(released, false, 3_000), scene.hold(cancelled, true, 3_000)]);
      await scene.store.commit([scene.hold(released, true, 3_250), scene.end(released, 'released'), scene.end(adopted, 'expired')]);
      await expectTotal(scene, { lostCoreSeconds: 0.5 + 2 });
      for (const _repeated of [1, 2]) await scene.one(scene.hold(adopted, false, 8_000));
      await scene.move(['running'], 'cancelled');
      await expectTotal(scene, { coreSeconds: 3 + 1, lostCoreSeconds: 0.5 });
      const attempts = await scene.store.attemptsOf(JOB, null);
      expect(attempts.map(({ suspendedAt, suspendedMs }) => suspendedAt ?? suspendedMs)).toEqual([1_500, 4_000, 6_000]);
    });

    it('keep the work before a checkpoint, and reverse a loss on its own day when the attempt still votes', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ trust: { quorum: 1 } });
      const lease = await scene.lease('a');
      const checkpoint = { job: JOB, index: 0, device: 'a', fence: lease.fence, object: object('c'), steps: 1, at: 2_500 };
      await scene.store.saveCheckpoint(checkpoint, scene.epoch());
      await scene.one(scene.end(lease, 'expired'));
      await expectTotal(scene, { coreSeconds: 0.5, lostCoreSeconds: 1.5 });
      await scene.one(timed(scene.vote(lease, 'accept', { at: DAY_MS }), 10));
      expect((await totals(scene, { groupBy: ['day'] })).toSorted((a, b) => Number(a.day) - Number(b.day))).toEqual([
        { ...NOTHING, day: 0, coreSeconds: 0.5 },
        { ...NOTHING, day: DAY_MS, shards: 1, coreSeconds: 9.5 },
      ]);
    });

    it('count the whole measured time of a suspect attempt that then fails, and reverse its loss', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 3 }, trust: { quorum: 1 } });
      const [failed, untimed, batched] = (await scene.claim(['a'])) as [Lease, Lease, Lease];
      await scene.store.commit([scene.end(failed, 'suspect'), scene.end(untimed, 'suspect')]);
      await expectTotal(scene, { lostCoreSeconds: 4 });
      const changes = [
        timed({ ...scene.end(failed, 'failed'), at: 60_000 }, 50),
        { ...scene.end(untimed, 'failed'), at: 60_000 },
        scene.end(batched, 'suspect'),
        timed({ ...scene.end(batched, 'failed'), at: 60_000 }, 5),
      ];
      for (const _repeated of [1, 2]) await scene.store.commit(changes);
      await expectTotal(scene, { coreSeconds: 50 + 5, lostCoreSeconds: 2 });
    });

    it('count no more than an attempt may run, and nothing for queued attempts without a measured time', async () => {
      const scene = await Scene.open(open);
      await scene.runningJob({ shards: { count: 5 }, trust: { quorum: 1 }, limits: { timeoutSeconds: 60 } });
      await scene.one({ ...scene.end(await scene.lease('a'), 'expired'), at: DAY_MS });
      const queue = await scene.claim(['b'], { place: (shards) => greedy(['b'])(shards).map((one) => ({ ...one, queued: true })) });
      const [again, lost, failed] = queue as [Lease, Lease, Lease];
      await scene.store.commit([scene.end(again, 'suspect'), scene.end(lost, 'expired'), timed(scene.end(failed, 'failed'), 0.25)]);
      await scene.move(['running'], 'cancelled');
      await expectTotal(scene, { coreSeconds: 0.25, lostCoreSeconds: 360 });
    });

    it('outlive their job, by key, pool and device, and in the history of the device', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a');
      await store.createEnrolmentToken({ hash: 'h', name: 'n', uses: 1, expiresAt: 10_000, createdAt: 0, pools: ['lab', 'office'] });
      await store.enrol('h', { id: 'b', name: 'b', publicKey: 'b' }, 1_000);
      await scene.runningJob({ trust: { quorum: 2 } });
      await store.commit((await scene.claim(['a', 'b'])).map((lease) => scene.vote(lease)));
      await scene.move(['running'], 'cancelled');
      expect([await store.jobNames([JOB, jobId(2), 'x'], null), await store.jobNames([JOB], 'other')]).toEqual([
        new Map([[JOB, 'primes']]),
        new Map(),
      ]);
      await store.deleteJobs({ ids: [JOB] }, 10_000);
      while (await store.clearDeleted(100));

      const secondsBy = async (dimension: TotalsQuery['dimension']) =>
        Object.fromEntries((await totals(scene, { dimension, groupBy: ['name'] })).map(({ name, coreSeconds }) => [name, coreSeconds]));
      expect(await secondsBy('key')).toEqual({ ann: 2 });
      expect(await secondsBy('pool')).toEqual({ '': 1, lab: 1, office: 1 });
      expect(await secondsBy('device')).toEqual({ a: 1, b: 1 });
      expect(await totals(scene, { dimension: 'device', name: 'a', groupBy: ['tenant'] })).toMatchObject([{ tenant: 'acme', shards: 1 }]);
      expect(await totals(scene, { tenant: 'other' })).toEqual([]);

      await store.recordUsage([{ ...USED, id: 'u', device: 'a', at: DAY_MS }]);
      await store.sumUsage();
      const page = { offset: 0, limit: 10 };
      const ofJob = { ...NOTHING, lastAt: 3_000, tenant: 'acme', key: 'ann', job: JOB, model: '', shards: 1, coreSeconds: 1 };
      expect(await store.deviceWork('a', page)).toMatchObject([{ job: '', model: 'tiny', key: 'k', requests: 1 }, ofJob]);
      expect(await store.deviceWork('a', { ...page, offset: 1 })).toEqual([ofJob]);
      expect(await store.deviceWork('a', { ...page, tenant: 'other' })).toEqual([]);
      await store.pruneDeviceWork(DAY_MS);
      expect(await store.deviceWork('a', page)).toHaveLength(1);
      expect(await secondsBy('device')).toEqual({ a: 1, b: 1 });
    });

    it('keep a job in the list of a device after its attempt has ended, until the history is pruned', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 2 }, trust: { quorum: 1 } });
      await scene.one(scene.vote(await scene.lease('a'), 'accept'));
      await scene.lease('b');
      await store.recordUsage([{ ...USED, id: 'u', device: 'a', at: DAY_MS }]);
      const ids = async (device: string) => (await store.listJobs({ tenant: null, limit: 9, device }, 0)).map(({ id }) => id);
      expect(await ids('a')).toEqual([JOB]);
      await store.sumUsage();
      expect(await ids('a')).toEqual([JOB]);
      await store.pruneDeviceWork(DAY_MS);
      expect([await ids('a'), await ids('b')]).toEqual([[], [JOB]]);
    });

    it('count the largest report of a completion once, under the name of its key, and outlive its record', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await store.createApiKey({ id: 'k', tenant: 'acme', name: 'chat', role: 'inference', createdAt: 0, revokedAt: null }, 'hash');
      const used = { ...USED, id: 'u', device: 'a', at: 5 };
      const larger = { ...used, device: 'b', completionTokens: 30 };
      await store.recordUsage([used]);
      await store.sumUsage();
      await Promise.all([[larger], [used, { ...used, id: 'v' }], [larger]].map((rows) => store.recordUsage(rows)));
      await store.pruneInferenceRecords({ answers: 10, usage: 10, batches: 10 }, false);
      expect(await totals(scene, { groupBy: ['name'] })).toEqual([
        { ...NOTHING, name: 'chat', requests: 2, promptTokens: 2, completionTokens: 31 },
      ]);
      expect(await totals(scene, { dimension: 'device', name: 'a' })).toMatchObject([{ requests: 1, completionTokens: 1 }]);
    });

    it('sum exactly the days of a period, whichever months it covers', async () => {
      const scene = await Scene.open(open);
      const days = Array.from({ length: 100 }, (_, n) => Date.UTC(2027, 11, 1 + n));
      await scene.store.recordUsage(days.flatMap((day) => [day, day + DAY_MS - 1]).map((at) => ({ ...USED, id: `${at}`, at })));
      const edges = [0, 1, 30, 31, 32, 62, 90, 91, 99];
      for (const first of edges) {
        for (const end of edges.filter((n) => n > first)) {
          const [row] = await totals(scene, { from: days[first] ?? 0, to: days[end] ?? 0 });
          expect(row?.requests, `days ${first} to ${end}`).toBe(2 * (end - first));
        }
      }
    });

    it('have prices that can be replaced and removed', async () => {
      const { store } = await Scene.open(open);
      const prices = { currency: 'EUR', coreHour: 0.04, gpuHour: 1, millionPromptTokens: 0, millionCompletionTokens: 0.5 };
      expect(await store.prices()).toBeNull();
      for (const given of [prices, { ...prices, coreHour: 1 }, null]) {
        await store.setPrices(given);
        expect(await store.prices()).toEqual(given);
      }
      await store.setPrices(prices, ['gpuHour']);
      await store.setPrices({ ...prices, coreHour: 7, gpuHour: 8 }, ['gpuHour']);
      expect(await store.prices()).toEqual({ ...prices, gpuHour: 8 });
    });
  });
}
