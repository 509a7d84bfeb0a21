import { expect, it } from 'vitest';

import { createDeviceService } from '#actors/device/device-service.ts';
import { demandOf } from '#actors/placement/demand.ts';
import { poolSummaries } from '#actors/services/pools/pool-summaries.ts';
import { PoolDemand } from '#coordinator/demand/pool-demand.ts';
import { waitingRequests, waitingShards } from '#coordinator/demand/waiting-work.ts';
import { sourceOfPool } from '#store/principal.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { refusedRequests } from '#tests/support/model-requests.ts';
import { SplitWorld } from '#tests/support/split-world.ts';
import { officeGrid } from '#tests/support/office-grid.ts';

const [SECOND, HOUR] = [1_000, 3_600_000];
const MACHINE = { isServer: true, temporary: sourceOfPool('hpc'), pools: ['hpc'], capabilities: { slots: 4, cores: 4 } };

async function scene() {
  const office = await officeGrid(1);
  const { store, refs, host } = office;
  await store.createPool('hpc', ['default', 'physics'], 0);
  await office.pass(6 * SECOND);
  const sources = { store, ...refs, clock: host.clock };
  const demand = new PoolDemand(sources, createDeviceService(sources));
  async function settled<T>(read: () => Promise<T>): Promise<T> {
    await office.pass(2 * SECOND);
    const [value] = await Promise.all([read(), host.settle()]);
    return value;
  }
  async function scale(max: number, run = 'first', polls = 2) {
    for (let n = 1; n < polls; n++) await scale(max, run, 1);
    return settled(() => demand.scale('hpc', { run, max, isFailing: false }));
  }
  async function why(job: string) {
    const row = await store.findJob(job);
    return (
      row &&
      demand.explain(
        { status: 'unplaceable', reason: 'pool', text: '…' },
        waitingShards(job, demandOf(row.spec, row.tenant), 1),
        await store.poolRules(),
      )
    );
  }
  const of = async (tenant: string | null) =>
    (await settled(async () => demand.annotate(poolSummaries(await store.poolRules(), [], null), tenant)))[0]?.demand;
  return { office, demand, scale, why, of };
}

it('counts only the shards that another machine in the pool could start', async () => {
  const { office, of } = await scene();
  await office.store.setTenantPolicy('physics', { ...DEFAULT_POLICY, maxRunning: 5 }, 0);
  await office.submit(100, HOUR);
  await office.submit(100, HOUR, { maxParallel: 20 });
  for (const tenant of ['physics', 'physics', 'sales']) await office.submit(1_000, HOUR, {}, tenant);
  expect([await of(null), await of('physics')]).toEqual([125, 5]);
  await office.add(MACHINE);
  expect(await of(null)).toBe(121);
});

it('wants no machine for shards that a person’s cores or a counted resource hold back', async () => {
  const { office, of } = await scene();
  await office.store.changePersonLimits({ tenant: 'default', name: 'ann' }, { maxCores: 7 });
  await office.store.setCountedResource('matlab', 10);
  await office.submit(100, HOUR, { resources: { cores: 2 } }, 'default', 'ann');
  for (const tenant of ['default', 'physics']) await office.submit(100, HOUR, { resources: { uses: { matlab: 1 } } }, tenant, 'bob');
  expect(await of(null)).toBe(3 + 10);
});

it('wants as many machines as the work needs, and counts queued ones against the bound across a restart', async () => {
  const { office, scale, why } = await scene();
  const job = await office.submit(44, HOUR);
  expect(await scale(100)).toMatchObject({ demand: 44, wanted: 8 });
  expect(await why(job)).toEqual({ status: 'waiting', reason: 'starting', text: 'machines are being started in the pool hpc' });
  await office.add(MACHINE);
  await office.store.createEnrolmentToken({ ...MACHINE, hash: 'queued', name: '', uses: 1, createdAt: 0, expiresAt: Infinity });
  expect(await scale(100)).toEqual({ demand: 40, wanted: 9, requested: 1, machines: 1, unserved: 0 });
  expect([(await scale(3, 'second')).wanted, (await scale(2, 'third')).wanted]).toEqual([1, 0]);
});

it.each([
  ['do not meet the requirements', { resources: { cores: 64 } }],
  ['took none of it', { quorum: 2 }],
])('stops starting machines that %s, and says so', async (words, changes) => {
  const { office, scale, why } = await scene();
  const job = await office.submit(1, 10, changes);
  expect(await scale(9)).toMatchObject({ wanted: 1 });
  const agent = await office.add(MACHINE);
  expect(await scale(9, 'first', 4)).toMatchObject({ wanted: 0 });
  agent.crash(false);
  expect(await scale(9, 'first', 50)).toEqual({ demand: 0, wanted: 0, requested: 0, machines: 0, unserved: 1 });
  expect((await why(job))?.text).toContain(`the pool hpc starts none for it, because its machines ${words}`);
  await office.submit(1, HOUR);
  expect(await scale(9)).toMatchObject({ wanted: 1 });
});

it('counts no job that waits for storage, however many kinds of job there are', async () => {
  const { office, of } = await scene();
  for (let cores = 1; cores <= 30; cores++) await office.submit(1, HOUR, { resources: { cores } });
  expect(await of(null)).toBe(30);
  await office.store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 0 }, 0);
  expect(await of(null)).toBe(0);
});

it('tells a refused model request that machines are being started, if its tenant may use them', async () => {
  const { office, demand, scale } = await scene();
  const ask = await refusedRequests(office, demand);
  expect(await scale(9)).toMatchObject({ wanted: 0 });
  expect(await ask()).toMatch(/cannot be served now.*; machines are being started in the pool hpc$/);
  expect(await ask('sales')).not.toContain('hpc');
  expect(await scale(9)).toMatchObject({ demand: 1, wanted: 1 });
});

it('counts the model requests that busy replicas leave waiting, and those of a tenant that may use no replica', () =>
  SplitWorld.run(async (world) => {
    async function demand() {
      const report = await world.wait((await world.model()).pool.report(undefined, { timeoutMs: SECOND }));
      return (await waitingRequests(world.store, report)).map(({ tenant }) => tenant);
    }
    await world.store.createPool('hpc', ['physics'], 0);
    await world.store.setTenantPolicy('physics', { pools: ['hpc'] }, 0);
    await world.stream(1);
    await world.host.advance(6 * SECOND);
    expect(await demand()).toEqual(['default']);
    await world.add({ a: {}, b: {}, c: {} });
    await world.expectComplete(await world.stream(1), 1);
    expect(await demand()).toEqual([]);
    await world.stream(1, { tenant: 'physics' });
    for (let n = 0; n < 20; n++) await world.stream(400);
    await world.host.advance(SECOND);
    expect(await demand()).toEqual(['physics']);
    await world.host.advance(10 * SECOND);
    expect(await demand()).toEqual(['physics', 'default']);
  }));
