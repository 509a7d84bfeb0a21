import { inspect } from 'node:util';

import { describe, expect, it } from 'vitest';

import { PoolService } from '#actors/services/pools/pool-service.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { Constraints } from '#contract/jobs/requirements.ts';

import { poolDice, POOLS, poolSeeds, TENANTS } from './worlds/pools-invariant.ts';
import { ADDRESSES, poolsGrid, type PoolsGrid, SECRET } from './worlds/pools-world.ts';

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
    await pools.changeTenant('finance', { pools: ['a'] });
  };
  expect(await grid.admin(setUp)).toBe(true);
  await test(grid, members);
  expect(grid.violations.list).toEqual([]);
  await grid.end();
}

/** Long enough to be running when a device must have stopped it. */
const LONG_MS = 60_000;

/** Returns the kinds of work that devices have received. */
async function playJobs(seed: number): Promise<ReadonlySet<string>> {
  const grid = await poolsGrid(seed, (random, spec) => {
    if (spec?.secrets !== undefined) return LONG_MS;
    return spec?.checkpoint === undefined ? 5 + random ** 3 * 600 : 4_000;
  });
  const { host, ids, module } = grid;
  const { chance, pick, some, changes } = poolDice(seed, ids);
  const kinds: [shards: number, fields: object][] = [
    [40, {}],
    [20, { merge: { module } }],
    [20, { quorum: 2 }],
    [20, { trust: { maxError: 0.01 } }],
    [4, { checkpoint: { everySeconds: 1 } }],
    [1, { run: ['work'], environment: { conda: ['six'] } }],
    [1, { run: ['work'], secrets: [SECRET] }],
    [10, { run: ['work'], network: { grid: true } }],
  ];
  for (const name of POOLS) await grid.admin((pools) => pools.create(name, some(TENANTS)));
  const jobs: string[] = [];
  for (let step = 0; step < 40; step++) {
    // Every kind gets its turn.
    const [shards, kind] = kinds[(seed + (step >> 1)) % kinds.length] ?? expect.unreachable();
    const fields = { ...kind, ...(chance() < 0.3 && only(pick(POOLS))) };
    if (step % 2 === 0) jobs.push(...[await grid.submit(pick(TENANTS), shards, fields).catch(() => [])].flat());
    const [fault, agent, address] = [chance(), pick(grid.agents), pick(ADDRESSES)];
    if (fault < 0.15) grid.network.cut(agent.id, 1);
    else if (fault < 0.25) agent.crash(false);
    else if (fault < 0.3) grid.coordinators.get(address)?.crash(false);
    await grid.admin(pick(changes));
    agent.start();
    if (grid.coordinators.get(address)?.process.state === 'dead') grid.startCoordinator(address);
    await host.advance(chance() * 900);
  }
  await host.advance(LONG_MS);
  for (const name of POOLS) {
    await grid.admin((pools) => pools.create(name, [], true));
    await grid.admin((pools) => pools.change(name, { tenants: ['*'] }));
    await grid.admin((pools) => pools.add(name, ids));
  }
  for (const tenant of TENANTS) await grid.admin((pools) => pools.changeTenant(tenant, { pools: [] }));
  for (const id of ids.slice(0, 2)) await grid.admin((pools) => pools.changeDevice(id, { trusted: true }));
  await grid.untilEnded(jobs);
  expect(grid.violations.list).toEqual([]);
  expect(grid.received.length).toBeGreaterThan(20);
  // A job with `maxError` fails if its pools have too few devices to reach it, and a simulated builder makes no valid archive.
  for (const job of jobs.filter((one) => grid.stateOf(one) !== 'done')) {
    expect(grid.tables.jobs.get(job)?.row.reason ?? (await why(grid, job))).toMatch(/target unreachable|delivered an invalid archive/);
  }
  await grid.end();
  return grid.kinds;
}

describe('device pools', () => {
  const seeds = poolSeeds(6);

  it('keep every kind of attempt inside under random moves and failures', { timeout: seeds.length * 30_000 }, async () => {
    const kinds = new Set<string>();
    const failures: string[] = [];
    for (const seed of seeds) {
      for (const kind of await playJobs(seed).catch((error: unknown) => (failures.push(`seed ${seed}: ${inspect(error)}`), [])))
        kinds.add(kind);
    }
    expect(failures).toEqual([]);
    expect([...kinds].sort()).toEqual(['arbiter', 'build', 'checkpoint', 'merge', 'model key', 'secrets', 'vote']);
  });

  it('stop a job with secrets on a device that loses its trust', () =>
    withFinancePool(60_000, async (grid, [first, second]) => {
      await grid.admin((pools) => pools.changeDevice(first, { trusted: true }));
      const job = await grid.submit('finance', 1, { run: ['work'], secrets: [SECRET] });
      await grid.host.advance(6_000);
      await grid.admin((pools) => pools.changeDevice(first, { trusted: false }));
      await grid.admin((pools) => pools.changeDevice(second, { trusted: true }));
      await grid.untilEnded([job]);
      expect([devicesOf(grid.received, job), devicesOf(grid.computed, job)]).toEqual([[first, second], [second]]);
    }));

  it.each(['connected', 'disconnected', 'losing its connection'])(
    'stop the running shards of a device that leaves while it is %s',
    (state) =>
      withFinancePool(60_000, async (grid, [leaver, stayer]) => {
        const job = await grid.submit('finance', 4);
        await grid.host.advance(500);
        if (state !== 'connected') {
          for (const { name } of grid.coordinators.values()) grid.network.block(leaver, name);
          grid.network.cut(leaver, 1);
        }
        if (state === 'disconnected') await grid.host.advance(20_000);
        await grid.admin((pools) => pools.remove('a', [leaver]));
        // The session ends before it has delivered its stops.
        if (state === 'losing its connection') await grid.host.advance(20_000);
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
      const job = await grid.submit('finance', 1, { trust: { maxError: 0.000_01 } });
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

  it('take back the members of a deleted one only on request', () =>
    withFinancePool(20, async (grid, members) => {
      await grid.store.createEnrolmentToken({ hash: 'old', name: 'old', uses: 1, expiresAt: Infinity, createdAt: 0, pools: ['b'] });
      await grid.admin((pools) => pools.delete('a'));
      const create = (name: string) =>
        grid.request(({ refs }) =>
          refs ? new PoolService({ ...grid, devices: refs.allDevices, clock: grid.host.clock }).create(name, ['*']) : undefined,
        );
      await expect(create('a')).rejects.toThrow(`a deleted pool a still has members: the device ${members[0]}, the device ${members[1]}`);
      await expect(create('b')).rejects.toThrow('still has members: the token old');
      expect(await grid.admin((pools) => pools.create('a', ['finance'], true))).toBe(true);
      const job = await grid.submit('finance', 20);
      await grid.untilEnded([job]);
      expect([grid.stateOf(job), devicesOf(grid.received, job)]).toEqual(['done', members]);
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
