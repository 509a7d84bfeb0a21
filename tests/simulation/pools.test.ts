import { describe, expect, it } from 'vitest';

import type { PoolService } from '#actors/pools/pool-service.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { Constraints } from '#contract/jobs/requirements.ts';

import { ADDRESSES, POOLS, poolsGrid, type PoolsGrid, TENANTS } from './worlds/pools-world.ts';

const only = (...pools: string[]): Partial<JobSpec> => ({ constraints: Constraints.parse({ pools }) });
const devicesOf = (log: PoolsGrid['received'], job: string): string[] =>
  [...new Set(log.flatMap((one) => (one.job === job ? one.device : [])))].sort();
const why = async (grid: PoolsGrid, job: string): Promise<string> =>
  (await grid.request(({ jobService }) => jobService?.why(job, null, null))).text;

/** The devices 1 and 2, which are untrusted and on different coordinators, are in the pool `a`, to which `finance` is bound. */
async function withFinancePool(durationMs: number, test: (grid: PoolsGrid, members: [string, string]) => Promise<void>): Promise<void> {
  const grid = await poolsGrid(1, () => durationMs);
  const members = grid.ids.slice(1, 3) as [string, string];
  const setUp = async (pools: PoolService): Promise<void> => {
    await pools.create('a', ['finance']);
    await pools.add('a', members);
    await pools.bind('finance', ['a']);
  };
  expect(await grid.admin(setUp)).toBe(true);
  await test(grid, members);
  expect(grid.violations.list).toEqual([]);
  await grid.end();
}

describe('device pools', () => {
  it.each([1, 2, 3, 4, 5, 6])('keep every shard inside under random moves and failures: seed %i', { timeout: 60_000 }, async (seed) => {
    const grid = await poolsGrid(seed, (random) => 5 + random ** 3 * 600);
    const { chance, host, ids } = grid;
    const pick = <T>(list: readonly T[]): T => list[Math.floor(chance() * list.length)] as T;
    const some = (list: readonly string[]): string[] => list.filter(() => chance() < 0.55);
    const changes: ((pools: PoolService) => Promise<unknown>)[] = [
      (pools) => pools.add(pick(POOLS), [pick(ids)]),
      (pools) => pools.remove(pick(POOLS), some(ids)),
      (pools) => pools.changeDevice(pick(ids), { pools: [pick(POOLS)], trusted: chance() < 0.4 }),
      (pools) => pools.change(pick(POOLS), { tenants: some(TENANTS) }),
      (pools) => pools.bind(pick(TENANTS), some(POOLS)),
      (pools) => (chance() < 0.4 ? pools.delete(pick(POOLS)) : pools.create(pick(POOLS), some(TENANTS))),
    ];
    const kinds: Partial<JobSpec>[] = [{}, { quorum: 2 }, { trust: { maxError: 0.01 } }, { checkpoint: { everySeconds: 1 } }];
    for (const name of POOLS) await grid.admin((pools) => pools.create(name, some(TENANTS)));
    const jobs: string[] = [];
    for (let step = 0; step < 40; step++) {
      const kind = { ...pick(kinds), ...(chance() < 0.3 && only(pick(POOLS))) };
      if (step % 3 === 0) jobs.push(...[await grid.submit(pick(TENANTS), 40, kind).catch(() => [])].flat());
      const [fault, agent, address] = [chance(), pick(grid.agents), pick(ADDRESSES)];
      if (fault < 0.15) grid.network.cut(agent.id, 1);
      else if (fault < 0.25) agent.crash(false);
      else if (fault < 0.3) grid.coordinators.get(address)?.crash(false);
      await grid.admin(pick(changes));
      agent.start();
      if (grid.coordinators.get(address)?.process.state === 'dead') grid.startCoordinator(address);
      await host.advance(chance() * 900);
    }
    await host.advance(5_000);
    for (const name of POOLS) {
      await grid.admin((pools) => pools.create(name, []));
      await grid.admin((pools) => pools.change(name, { tenants: ['*'] }));
      await grid.admin((pools) => pools.add(name, ids));
    }
    for (const tenant of TENANTS) await grid.admin((pools) => pools.bind(tenant, []));
    await grid.untilEnded(jobs);
    expect(grid.violations.list).toEqual([]);
    expect(grid.received.length).toBeGreaterThan(100);
    // A job with `maxError` fails if its pools have too few devices to reach it.
    for (const job of jobs.filter((one) => grid.stateOf(one) !== 'done')) {
      expect(grid.tables.jobs.get(job)?.row.reason ?? (await why(grid, job))).toContain('target unreachable');
    }
    await grid.end();
  });

  it.each(['connected', 'disconnected'])('stop the running shards of a device that leaves while it is %s', (state) =>
    withFinancePool(60_000, async (grid, [leaver, stayer]) => {
      const job = await grid.submit('finance', 4);
      await grid.host.advance(500);
      if (state === 'disconnected') {
        for (const { name } of grid.coordinators.values()) grid.network.block(leaver, name);
        grid.network.cut(leaver, 1);
        await grid.host.advance(20_000);
      }
      await grid.admin((pools) => pools.remove('a', [leaver]));
      grid.network.unblockAll();
      await grid.untilEnded([job]);
      expect([grid.stateOf(job), devicesOf(grid.received, job), devicesOf(grid.computed, job)]).toEqual([
        'done',
        [leaver, stayer],
        [stayer],
      ]);
    }),
  );

  it('take back the queued shards of a device that leaves', () =>
    withFinancePool(20, async (grid, [leaver]) => {
      const job = await grid.submit('finance', 1_000);
      await grid.host.advance(1_500);
      const count = (log: PoolsGrid['received']): number => log.filter(({ device }) => device === leaver).length;
      expect(count(grid.received) - count(grid.computed)).toBeGreaterThan(10);
      await grid.admin((pools) => pools.remove('a', [leaver]));
      await grid.host.advance(50);
      const before = count(grid.computed);
      await grid.untilEnded([job]);
      expect([grid.stateOf(job), count(grid.computed)]).toEqual(['done', before]);
    }));

  it('borrow no trusted device, and say so', () =>
    withFinancePool(20, async (grid, members) => {
      await grid.host.advance(6_000);
      const job = await grid.submit('finance', 1, { trust: { maxError: 0.000_001 } });
      await grid.untilEnded([job]);
      expect(grid.tables.jobs.get(job)?.row.reason).toContain('a trusted device would reach it; only devices in the pool a count');
      expect(devicesOf(grid.received, job)).toEqual(members);
    }));

  it('widen nothing when one is deleted, and name it to the waiting job', () =>
    withFinancePool(20, async (grid, members) => {
      await grid.admin((pools) => pools.delete('a'));
      const [bound, other] = [await grid.submit('finance', 5), await grid.submit('sales', 50)];
      await grid.untilEnded([other]);
      expect(devicesOf(grid.received, bound)).toEqual([]);
      expect(devicesOf(grid.received, other).filter((device) => members.includes(device))).toEqual([]);
      expect(await why(grid, bound)).toBe('no device can take it now, because the pool a does not exist: of 6, 6 are outside the pool a');
    }));

  it('pass from a job to the jobs that read its outputs', () =>
    withFinancePool(20, async (grid) => {
      for (const name of ['b', 'c']) await grid.admin((pools) => pools.create(name, ['lab']));
      const source = await grid.submit('lab', 1, only('b'));
      const shards = { outputsOf: source };
      expect(grid.tables.jobs.get(await grid.submit('lab', 1, { shards }))?.row.spec.constraints?.pools).toEqual(['b']);
      await expect(grid.submit('lab', 1, { shards, ...only('c') })).rejects.toMatchObject({ code: 'CONFLICT', path: 'constraints.pools' });
      await expect(grid.submit('lab', 1, only('a'))).rejects.toThrow('the pool a does not admit the tenant lab');
      expect(await why(grid, source)).toContain('because there is no device in the pool b');
    }));
});
