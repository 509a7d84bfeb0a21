import { describe, expect, it } from 'vitest';

import { HOUR_MS, MINUTE_MS, noTenantFigures, type HistorySample } from '#store/grid-history.ts';

import { JOB, jobId, object, type OpenStore, Scene, USED } from './store-scene.ts';

const STEPS = [10, 100] as const;
const GRID = { devices: 2, cores: 8, coresClaimed: 1.5, gpus: 1, gpusBusy: 0 };

function sample(at: number, tokens: Readonly<Record<string, number>>): HistorySample {
  const tenants = new Map(Object.entries(tokens).map(([tenant, n]) => [tenant, { ...noTenantFigures(), tokens: n }]));
  return { at, grid: GRID, tenants };
}

export function storeGridHistoryContract(open: OpenStore): void {
  describe('the history of the grid', () => {
    it('counts a sample once however many coordinators store it, separates tenants, and is pruned by step', async () => {
      const { store } = await Scene.open(open);
      await Promise.all([1, 2, 3].map(() => store.recordSample(sample(110, { a: 5, b: 70 }), STEPS)));
      await store.recordSample(sample(130, { a: 1 }), STEPS);
      const read = async (step: number, tenant: string | null): Promise<number[][]> =>
        (await store.historyBuckets(step, 100, tenant)).map(({ at, samples, coresClaimed, tokens }) => [at, samples, coresClaimed, tokens]);
      expect(await read(10, 'b')).toEqual([[110, 1, 1.5, 70], [130, 1, 1.5, 0]]); // prettier-ignore
      expect([await read(100, 'a'), await read(100, null)]).toEqual([[[100, 2, 3, 6]], [[100, 2, 3, 76]]]);
      await store.pruneHistory(10, 130);
      expect([await read(10, null), await read(100, 'c')]).toEqual([[[130, 1, 1.5, 1]], [[100, 2, 3, 0]]]);

      await store.recordAvailability(HOUR_MS, new Map([['d', '1'], ['e', '2']])); // prettier-ignore
      await store.recordAvailability(2 * HOUR_MS - MINUTE_MS, new Map([['d', '5']]));
      await store.recordAvailability(2 * HOUR_MS, new Map([['d', '0']]));
      expect(await store.availabilityOf('d', [0, HOUR_MS])).toEqual(new Map([[HOUR_MS, `1${'.'.repeat(58)}5`]]));
      await store.pruneAvailability(2 * HOUR_MS);
      expect([...(await store.availabilityOf('d', [HOUR_MS, 2 * HOUR_MS])).keys()]).toEqual([2 * HOUR_MS]);
    });

    it('reads each tenant’s queue, tokens and failures, a device’s attempts and its lowest reputation', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.runningJob({ shards: { count: 5 }, quorum: 1 });
      const [failed, lost, voted, running] = await scene.claim(['a'], { limit: 4 });
      if (!failed || !lost || !voted || !running) throw new Error('four leases were expected');
      await store.commit([scene.end(failed, 'failed'), scene.end(lost, 'expired')]);
      const vote = scene.vote(voted, 'accept');
      await store.commit([vote]);
      await scene.runningJob({ shards: { count: 7 } }, { id: jobId(2), tenant: 'paused' });
      await scene.move(['running'], 'paused', jobId(2));
      await store.createApiKey({ id: 'k', tenant: 'chat', name: 'ann', role: 'submitter', createdAt: 1, revokedAt: null }, 'hash');
      const used = { ...USED, tenant: 'chat', completionTokens: 30 };
      await store.recordUsage([
        { ...used, id: '1', at: 4_000 },
        { ...used, id: '2', at: 4_999, outcome: 'failed', requests: 2 },
        { ...used, id: '3', at: 5_000 },
      ]);
      const queue = { ...noTenantFigures(), shardsPending: 3, shardsRunning: 1 };
      expect(Object.fromEntries(await store.tenantFigures(4_000, 5_000))).toEqual({
        acme: { ...queue, failedAttempts: 1, lostAttempts: 1 },
        chat: { ...noTenantFigures(), tokens: 60, failedCompletions: 2 },
      });
      expect(Object.fromEntries(await store.tenantFigures(0, 4_000))).toEqual({ acme: queue });
      expect(await store.runningAttempts('a')).toEqual([{ job: JOB, tenant: 'acme', shard: running.index, leasedAt: 2_000 }]);
      expect(await store.runningAttempts('b')).toEqual([]);

      expect(await store.lowestReputations()).toEqual(new Map());
      const app = object('m').sha256;
      const last = scene.vote(running, 'accept');
      if (last.type === 'vote') await store.commit([{ ...last, reputationUpdates: { app, updates: [{ device: 'a', kind: 'voted' }] } }]);
      const [earned] = await store.reputations({ device: 'a' });
      if (earned === undefined) throw new Error('the vote earned no reputation');
      const belief = earned.a / (earned.a + earned.b);
      await store.createEnrolmentToken({ hash: 'slurm', name: '', uses: 1, createdAt: 0, expiresAt: 9, temporary: 'slurm' });
      await store.enrol('slurm', { id: 'a', name: 'a', publicKey: 'a' }, 1);
      const listed = () => Promise.all([store.lowestReputations(), store.reputations({ app, withoutRetired: true })]);
      expect(await listed()).toEqual([new Map([['a', { belief, quarantined: false }]]), [earned]]);
      await store.retireDevices(2);
      expect([await listed(), await store.reputations({ app })]).toEqual([[new Map(), []], [earned]]);
    });
  });
}
