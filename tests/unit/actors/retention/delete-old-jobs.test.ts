import { describe, expect, it } from 'vitest';

import { previewSweep, sweep } from '#actors/retention/sweep.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { Store } from '#store/store.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { jobId, spec, USED } from '#tests/contract/store-scene.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { memoryStoreWithCluster, takePartitions, withCluster } from '#tests/support/take-partitions.ts';

const DAY = 86_400_000;
/** The 17th of a month. */
const NOW = Date.UTC(2026, 11, 17);
const shouldContinue = async (): Promise<boolean> => true;

/** A store with cancelled jobs, one for each of these ages in days. */
async function withJobs(ages: readonly number[]): Promise<Store> {
  const { store, cluster } = memoryStoreWithCluster();
  const epochs = await takePartitions(cluster, 'only');
  for (const [n, age] of ages.entries()) {
    const id = jobId(n);
    const epoch = epochs.get(partitionOf(id)) ?? 0;
    await store.createJob({ id, tenant: 'acme', submittedBy: 'ann', spec: spec(), at: 0 }, epoch);
    await store.moveJob(id, epoch, ['queued'], 'cancelled', null, NOW - age * DAY);
  }
  return store;
}

/**
 * Deletes a job while another that depends on it is created. The seed sets the latency of each query. Returns which of the two exist
 * afterwards.
 */
async function raced(seed: number): Promise<{ old: boolean; young: boolean }> {
  const random = seededRandom(seed);
  const linger = async (): Promise<void> => {
    for (let ticks = Math.floor(random() * 12); ticks > 0; ticks--) await Promise.resolve();
  };
  const database = createMemoryDatabase();
  const [subject, submitter] = [database.connect(linger).store, database.connect(linger).store];
  const [old, young] = [jobId(1), jobId(2)];
  const epochs = await takePartitions(withCluster(database.connect()).cluster, 'only');
  const create = (id: string, needs: readonly string[]): Promise<unknown> =>
    submitter.createJob({ id, tenant: 'acme', submittedBy: 'ann', spec: spec({ needs }), at: 0 }, epochs.get(partitionOf(id)) ?? 0);
  await create(old, []);
  await submitter.moveJob(old, epochs.get(partitionOf(old)) ?? 0, ['queued'], 'cancelled', null, 0);
  async function remove(): Promise<void> {
    for (let n = random() * 10; n > 0; n--) await linger();
    await subject.deleteJobs({ finishedBefore: NOW, limit: 9 }, 0);
  }
  const [made] = await Promise.allSettled([create(young, [old]), remove()]);
  if (made.status === 'rejected') expect(made.reason).toMatchObject({ code: 'NOT_FOUND' });
  expect(database.busy).toEqual({ transactions: 0, lockedRows: 0 });
  return { old: (await subject.findJob(old)) !== null, young: (await subject.findJob(young)) !== null };
}

it('a job created while its dependency is being deleted either keeps the dependency or is refused', async () => {
  const ends = { both: 0, neither: 0 };
  for (let seed = 1; seed <= 500; seed++) {
    const { old, young } = await raced(seed);
    expect(old, `seed ${seed}`).toBe(young);
    ends[old ? 'both' : 'neither'] += 1;
  }
  expect(Math.min(ends.both, ends.neither)).toBeGreaterThan(0);
});

describe('a sweep', () => {
  it('deletes jobs past their retention period, over several batches, and previews them', async () => {
    const store = await withJobs([...Array.from({ length: 450 }, () => 31), 30, 1]);
    const places = { store, at: NOW, keepMs: 30 * DAY };
    expect(await previewSweep({ ...places, objects: memoryObjects() })).toMatchObject({ dryRun: true, jobs: 450 });
    expect(await store.listJobs({ tenant: null, limit: 1_000 }, NOW)).toHaveLength(452);
    expect(await sweep({ ...places, objects: memoryObjects(), shouldContinue })).toMatchObject({ dryRun: false, jobs: 450 });
    expect(await store.listJobs({ tenant: null, limit: 1_000 }, NOW)).toHaveLength(2);
    expect(await store.clearDeleted(1)).toBe(false);
  });

  it('keeps everything by default, and purges what users have deleted', async () => {
    const store = await withJobs([9_000, 9_000]);
    await store.deleteJobs({ ids: [jobId(0)] }, 0);
    expect(await previewSweep({ store, objects: memoryObjects(), at: NOW })).toMatchObject({ jobs: 0 });
    expect(await sweep({ store, at: NOW, objects: memoryObjects(), shouldContinue })).toMatchObject({ jobs: 0, answers: 0 });
    expect((await store.listJobs({ tenant: null, limit: 9 }, NOW)).map(({ id }) => id)).toEqual([jobId(1)]);
    expect(await store.clearDeleted(1)).toBe(false);
  });

  it('keeps the current month’s usage for budgets and reports, whatever the retention period', async () => {
    const store = await withJobs([]);
    await store.recordUsage([15, 16, 17].map((age) => ({ ...USED, id: `${age}`, at: NOW - age * DAY })));
    expect(await sweep({ store, at: NOW, keepMs: DAY, objects: memoryObjects(), shouldContinue })).toMatchObject({ usage: 1 });
    expect(await sweep({ store, at: NOW, keepMs: 40 * DAY, objects: memoryObjects(), shouldContinue })).toMatchObject({ usage: 0 });
  });
});

it.each([
  { own: 5, grid: undefined, jobs: 2 },
  { own: 5, grid: 30, jobs: 2 },
  { own: 30, grid: 5, jobs: 1 },
  { own: undefined, grid: 5, jobs: 2 },
  { own: undefined, grid: undefined, jobs: 0 },
])('a tenant’s retention period of $own days goes before the grid’s of $grid', async ({ own, grid, jobs }) => {
  const store = await withJobs([1, 10, 100]);
  await store.setTenantPolicy('acme', { ...DEFAULT_POLICY, keepDays: own }, 0);
  await store.setTenantPolicy('other', { ...DEFAULT_POLICY, keepDays: 1 }, 0);
  const options = { store, objects: memoryObjects(), at: NOW, keepMs: grid && grid * DAY };
  expect([await previewSweep(options), await sweep({ ...options, shouldContinue })]).toMatchObject([{ jobs }, { jobs }]);
});

it('one sweep deletes a whole chain of expired retries', async () => {
  const { store, cluster } = memoryStoreWithCluster();
  const epochs = await takePartitions(cluster, 'only');
  for (let n = 0; n < 4; n++) {
    const [id, epoch] = [jobId(n), epochs.get(partitionOf(jobId(n))) ?? 0];
    await store.createJob(
      { id, tenant: 'acme', submittedBy: 'ann', spec: { ...spec(), ...(n > 0 && { retryOf: jobId(n - 1) }) }, at: 0 },
      epoch,
    );
    await store.moveJob(id, epoch, ['queued'], 'cancelled', null, 0);
  }
  expect(await sweep({ store, objects: memoryObjects(), at: NOW, keepMs: DAY, shouldContinue })).toMatchObject({ jobs: 4 });
});
