import { expect, it } from 'vitest';

import { seededRandom } from '#runtime/simulation/random.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { HOUR, MINUTE, SECOND, team } from '#tests/support/team-grid.ts';

const SEEDS = Array.from({ length: 150 }, (_, n) => n + 1);

/** Random jobs of several people and tenants on random servers. */
async function mix(seed: number, shardTimes: readonly number[]) {
  const random = seededRandom(seed);
  const pick = <T>(...options: readonly T[]): T => options[Math.floor(random() * options.length)];
  const others = Array.from({ length: pick(0, 1, 2) }, () => ({ slots: pick(1, 3, 4, 8), gpus: pick(0, 0, 2) }));
  const grid = await team({ slots: 8, gpus: 4 }, { slots: pick(2, 4), pool: {} }, ...others);
  await grid.store.setTenantPolicy('default', { ...DEFAULT_POLICY, weight: pick(1, 1, 3), maxRunning: pick(null, null, 5) }, 0);
  grid.refs.placement.policiesChanged();
  const jobs: string[] = [];
  for (let n = pick(3, 5, 8); n > 0; n--) {
    const gpu = pick(undefined, undefined, undefined, { count: 1 }, { count: 2 });
    const resources = { cores: pick(1, 1, 1, 2, 4, 8), memoryMiB: pick(64, 64, 2_048, 6_000), ...(gpu && { gpu }) };
    const who = pick('ann', 'bob', 'eve', 'cy@finance', 'di@finance', 'fay@design');
    jobs.push(await grid.run(who, pick(1, 3, 12), pick(...shardTimes), { resources, priority: pick(0, 0, 0, -1, 5) }));
    await grid.pass(pick(0, 30 * SECOND, 6 * MINUTE));
  }
  return { grid, jobs };
}

it.each(SEEDS)('making room comes to rest while no shard ends (seed %i)', async (seed) => {
  const { grid } = await mix(seed, [20 * HOUR]);
  const changes = () => grid.suspensions() + grid.programs().length;
  await grid.pass(3 * HOUR);
  const before = changes();
  await grid.pass(3 * HOUR);
  expect(changes()).toBe(before);
  expect(Math.max(...grid.programs().map(({ suspensions }) => suspensions))).toBeLessThan(8);
});

it.each(SEEDS)('every job finishes without a failure (seed %i)', async (seed) => {
  const { grid, jobs } = await mix(seed, [5 * SECOND, 2 * MINUTE, 30 * MINUTE]);
  for (const job of jobs) {
    await grid.finish(job, 2 * MINUTE);
    expect(await grid.store.findJob(job)).toMatchObject({ state: 'done' });
  }
});
