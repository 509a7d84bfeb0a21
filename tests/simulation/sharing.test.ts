import { describe, expect, it } from 'vitest';

import { JobSpec } from '#contract/jobs/job-spec.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { GPU, HOST, HOUR, MINUTE, SECOND, team } from '#tests/support/team-grid.ts';

describe('people of one tenant', () => {
  it('share the slots that become free, whatever their deadlines', async () => {
    const grid = await team({ slots: 4 });
    const ofAnn = await grid.run('ann', 2_000, 3 * SECOND, { deadlineSeconds: 86_400 });
    const ofBob = await grid.run('bob', 2_000, 3 * SECOND);
    await grid.pass(10 * SECOND);
    expect([grid.running(ofAnn), grid.running(ofBob), grid.suspensions()]).toEqual([2, 2, 0]);
  });

  it('start a job within a minute behind long shards, which lose no work', async () => {
    const grid = await team({ slots: 4 });
    const long = await grid.run('ann', 8, HOUR);
    expect(await grid.finish(await grid.run('bob', 1, SECOND), SECOND)).toBeLessThan(30 * SECOND);
    await grid.finish(long, HOUR);
    expect([await grid.ends(long), grid.suspensions()]).toEqual([{ voted: 8 }, 1]);
  });

  it('reach equal shares, and then stay undisturbed', async () => {
    const grid = await team({ slots: 8 }, { slots: 5 });
    const jobs = [await grid.run('ann', 99, 9 * HOUR), await grid.run('bob', 99, 9 * HOUR)];
    await grid.pass(MINUTE);
    expect(jobs.map(grid.running)).toEqual([7, 6]);
    jobs.push(await grid.run('cy', 99, 9 * HOUR));
    await grid.pass(3 * HOUR);
    expect([jobs.map(grid.running).sort((a, b) => a - b), grid.suspensions()]).toEqual([[4, 4, 5], 10]);
  });

  it.each([
    [0, 1],
    [-1, 0],
  ])('give way to a higher priority; with the priority %i, they keep %i small shard', async (priority, kept) => {
    const grid = await team({ slots: 4 });
    const jobs = [await grid.run('ann', 9, 9 * HOUR, { priority }), await grid.run('bob', 9, 9 * HOUR, { priority: 50 })];
    await grid.pass(MINUTE);
    jobs.push(await grid.run('cy', 9, 9 * HOUR, { priority }));
    await grid.pass(MINUTE);
    expect(jobs.map(grid.running)).toEqual([kept, 4 - 2 * kept, kept]);
  });

  it('share their tenant’s quota, and displaced attempts resume within it', async () => {
    const grid = await team({ slots: 8 }, { slots: 8 });
    await grid.store.setTenantPolicy('default', { ...DEFAULT_POLICY, maxRunning: 4 }, 0);
    grid.refs.placement.policiesChanged();
    const jobs = [await grid.run('ann', 9, 9 * HOUR), await grid.run('bob', 2, 3 * MINUTE)];
    await grid.pass(2 * MINUTE);
    expect(jobs.map(grid.running)).toEqual([2, 2]);
    await grid.pass(5 * MINUTE);
    expect([jobs.map(grid.running), await grid.ends(jobs[0]), grid.suspensions()]).toEqual([[4, 0], { leased: 4 }, 2]);
  });

  it('share a machine whose memory is reserved by default limits', async () => {
    const grid = await team({ slots: 8 });
    const command = JobSpec.parse({ version: 1, name: 'default', run: ['true'], shards: { count: 9 } });
    const jobs = [await grid.run('ann', 9, 9 * HOUR, command)];
    await grid.pass(10 * MINUTE);
    jobs.push(await grid.run('bob', 9, 9 * HOUR, command));
    await grid.pass(MINUTE);
    expect([jobs.map(grid.running), grid.suspensions()]).toEqual([[4, 4], 4]);
  });

  it('share their tenant’s quota of GPUs', async () => {
    const grid = await team({ slots: 8, gpus: 4 });
    await grid.store.setTenantPolicy('default', { ...DEFAULT_POLICY, maxGpus: 2 }, 0);
    grid.refs.placement.policiesChanged();
    const jobs = [await grid.run('ann', 9, HOUR, GPU), await grid.run('bob', 9, HOUR, GPU)];
    await grid.pass(MINUTE);
    expect(jobs.map(grid.running)).toEqual([1, 1]);
  });

  it('get one loan from a job that fills the grid with one attempt', async () => {
    const grid = await team({ slots: 4 });
    const jobs = [await grid.run('ann', 1, 9 * HOUR, { resources: { cores: 4 } }), await grid.run('bob', 9, 9 * HOUR)];
    await grid.pass(MINUTE);
    expect(jobs.map(grid.running)).toEqual([0, 4]);
    await grid.pass(3 * HOUR);
    expect([jobs.map(grid.running), grid.suspensions()]).toEqual([[1, 0], 5]);
  });
});

describe('tenants', () => {
  it('share equally, whatever their priorities', async () => {
    const grid = await team({ slots: 4 });
    const jobs = [await grid.run('ann', 9, HOUR, { priority: 100 }), await grid.run('cy@finance', 9, HOUR, { priority: -100 })];
    await grid.pass(MINUTE);
    expect(jobs.map(grid.running)).toEqual([2, 2]);
  });

  it('lose no shared cores for the only GPU', async () => {
    const grid = await team({ slots: 8, gpus: 1 });
    await grid.run('ann', 1, HOUR, GPU);
    const jobs = [await grid.run('cy@finance', 9, HOUR), await grid.run('bob', 9, HOUR)];
    await grid.pass(MINUTE);
    expect(jobs.map(grid.running)).toEqual([4, 3]);
  });

  it('lose no shared cores for their own pool', async () => {
    const grid = await team({ slots: 6, pool: {} }, { slots: 6 });
    const jobs = [await grid.run('cy@finance', 99, HOUR), await grid.run('ann', 99, HOUR)];
    await grid.pass(MINUTE);
    expect(jobs.map(grid.running)).toEqual([3, 9]);
  });
});

describe('an attempt whose GPU is needed', () => {
  it.each([
    ['is young', 4 * MINUTE, 0],
    ['has a negative priority', HOUR, -1],
  ])('is released without a retry if it %s', async (_why, ranMs, priority) => {
    const grid = await team({ slots: 8, gpus: 2 });
    const long = await grid.run('ann', 2, 2 * HOUR, { ...GPU, priority });
    await grid.pass(ranMs);
    expect(await grid.finish(await grid.run('bob', 1, SECOND, GPU), SECOND)).toBeLessThan(30 * SECOND);
    await grid.finish(long, HOUR);
    expect(await grid.ends(long)).toEqual({ voted: 2, released: 1 });
  });

  it('keeps it while its job is paused, also in a new session', async () => {
    const grid = await team({ slots: 8, gpus: 1 });
    const long = await grid.run('ann', 1, 2 * HOUR, GPU);
    await grid.pass(10 * MINUTE);
    await Promise.all([grid.jobService.suspend(long, null), grid.pass(MINUTE)]);
    // A malformed message crashes placement, which ends all sessions.
    grid.refs.placement.open(null);
    await expect(grid.pass(SECOND)).rejects.toThrow(TypeError);
    await grid.pass(MINUTE);
    const waiting = await grid.run('bob', 1, HOUR, GPU);
    await grid.pass(MINUTE);
    expect([grid.running(waiting), await grid.ends(long), await grid.obstacles(waiting)]).toEqual([0, { leased: 1 }, ['progress']]);
  });

  it('otherwise keeps its progress until it has a checkpoint', async () => {
    const grid = await team({ slots: 8, gpus: 2 });
    const long = await grid.run('ann', 2, 2 * HOUR, GPU);
    await grid.pass(5 * MINUTE);
    const waiting = await grid.run('bob', 1, HOUR, GPU);
    await grid.pass(10 * MINUTE);
    expect([grid.running(long), await grid.obstacles(waiting)]).toEqual([2, ['progress']]);
    const [{ fence }] = await grid.store.attemptsOf(long, null);
    grid.refs.placement.progressed({ fence, hasSaved: true });
    await grid.pass(10 * SECOND);
    expect([long, waiting].map(grid.running)).toEqual([1, 1]);
  });
});

it.each([
  ['pool', { slots: 2, pool: { makeRoom: 'off' } }, {}],
  ['effects', { slots: 2 }, { network: { allow: [HOST] } }],
  ['effects', { slots: 2 }, { network: { grid: true } }],
  ['share', { slots: 1 }, {}],
])('no room is made, and the waiting job learns why: %s', async (obstacle, machine, changes) => {
  const grid = await team(machine);
  const long = await grid.run('ann', 2, HOUR, changes);
  const waiting = await grid.run('bob', 1, SECOND);
  await grid.pass(10 * MINUTE);
  expect([grid.running(long), grid.suspensions(), await grid.obstacles(waiting)]).toEqual([machine.slots, 0, [obstacle]]);
});

describe('a reservation', () => {
  it('lends its cores until nothing else blocks its job, and then suspends the borrowers', async () => {
    const grid = await team({ slots: 8 });
    await grid.run('ann', 1, 10 * MINUTE);
    const whole = await grid.run('bob', 1, HOUR, { resources: { cores: 8 } });
    await grid.pass(5 * SECOND);
    const small = await grid.run('cy@finance', 99, 2 * HOUR);
    expect([whole, small].map(grid.running)).toEqual([0, 7]);
    await grid.pass(10 * MINUTE);
    expect([whole, small].map(grid.running)).toEqual([1, 0]);
    await grid.pass(HOUR + MINUTE);
    expect([grid.running(small), await grid.ends(small), grid.suspensions()]).toEqual([8, { leased: 8 }, 7]);
  });

  it.each([
    [59, 0],
    [61, 1],
  ])('of GPUs that an attempt of %i minutes blocks gives %i to someone who returns', async (minutes, given) => {
    const grid = await team({ slots: 8, gpus: 4 });
    await grid.run('ann', 1, 9 * HOUR, GPU);
    await grid.run('bob', 1, HOUR, { resources: { gpu: { count: 4 } } });
    await grid.pass(minutes * MINUTE);
    const jobs = [await grid.run('cy', 3, HOUR, GPU), await grid.run('cy', 1, HOUR, GPU)];
    expect(jobs.map(grid.running)).toEqual([given, 0]);
  });

  it('for a GPU leaves the cores to others', async () => {
    const grid = await team({ slots: 6, gpus: 1 });
    await grid.run('ann', 2, HOUR, GPU);
    await grid.pass(5 * SECOND);
    expect(grid.running(await grid.run('ann', 9, HOUR))).toBe(5);
  });
});
