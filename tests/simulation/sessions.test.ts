import { describe, expect, it } from 'vitest';

import { JobSpec } from '#contract/jobs/job-spec.ts';
import { HOUR, MINUTE, SECOND, team } from '#tests/support/team-grid.ts';

type Team = Awaited<ReturnType<typeof team>>;

function open(grid: Team, who: string, changes = {}): Promise<string> {
  const spec = JobSpec.parse({ version: 1, name: 'lab', run: ['lab'], publish: [8888], shards: { count: 1 }, ...changes });
  // A simulated program has no files.
  const { outputs: _outputs, checkpoint: _checkpoint, ...withoutFiles } = spec;
  return grid.run(who, 1, 10 * HOUR, withoutFiles);
}

const programOf = (grid: Team, job: string) => grid.programs().findLast(({ command }) => command.job === job);

async function setIdle(grid: Team, job: string, isIdle: boolean): Promise<void> {
  programOf(grid, job)?.user?.lendCores?.(isIdle);
  await grid.pass(5 * SECOND);
}

describe('a person’s first session', () => {
  it.each([1, 3])('suspends one of that person’s %i shards, and a second session waits', async (slots) => {
    const grid = await team({ slots });
    const jobs = [await grid.run('ann', 50, HOUR, { priority: 5 }), await open(grid, 'ann'), await open(grid, 'ann')];
    await grid.pass(10 * SECOND);
    expect(jobs.map(grid.running)).toEqual([slots - 1, 1, 0]);
    await grid.pass(10 * MINUTE);
    expect([jobs.map(grid.running), grid.suspensions()]).toEqual([[slots - 1, 1, 0], 1]);
  });

  it('gets the next slot of that person’s short shards', async () => {
    const grid = await team({ slots: 2 });
    await grid.run('ann', 500, 300);
    const session = await open(grid, 'ann');
    await grid.pass(2 * SECOND);
    expect([grid.running(session), grid.suspensions()]).toEqual([1, 0]);
  });

  it('leaves that person’s other cores to later jobs, although a large shard waits for all of them', async () => {
    const grid = await team({ slots: 8 });
    await grid.store.changePersonLimits({ tenant: 'default', name: 'ann' }, { maxCores: 4 });
    grid.refs.placement.policiesChanged();
    const jobs = [await grid.run('ann', 1, HOUR, { resources: { cores: 4 } }), await open(grid, 'ann')];
    await grid.pass(MINUTE);
    jobs.push(await grid.run('ann', 9, HOUR));
    expect(jobs.map(grid.running)).toEqual([0, 1, 3]);
  });

  it('starts within that person’s limit of cores', async () => {
    const grid = await team({ slots: 8 });
    await grid.store.changePersonLimits({ tenant: 'default', name: 'ann' }, { maxCores: 3 });
    grid.refs.placement.policiesChanged();
    const jobs = [await grid.run('ann', 50, HOUR), await open(grid, 'ann', { resources: { cores: 2 } }), await grid.run('bob', 1, HOUR)];
    await grid.pass(MINUTE);
    expect([jobs.map(grid.running), grid.suspensions()]).toEqual([[1, 1, 1], 2]);
  });
});

describe('an idle session', () => {
  it('lends its cores, gets them back, and is never interrupted', async () => {
    const grid = await team({ slots: 4 });
    const session = await open(grid, 'ann', { resources: { cores: 3 } });
    const batch = await grid.run('bob', 9, HOUR);
    const running = [grid.running(batch)];
    for (const isIdle of [true, false, true]) {
      await setIdle(grid, session, isIdle);
      running.push(grid.running(batch));
    }
    expect([running, await grid.ends(batch), programOf(grid, session)?.suspensions]).toEqual([[1, 4, 1, 4], { leased: 4 }, 0]);
  });

  it('lends within its machine’s limit, and frees its slot only once when it ends', async () => {
    const grid = await team({ slots: 2 });
    grid.agents[0]?.senses({ limits: [{ by: 'user', cores: 1 }] });
    const session = await open(grid, 'ann');
    await setIdle(grid, session, true);
    const batch = await grid.run('bob', 9, 20 * HOUR);
    expect([grid.running(batch), await grid.ends(batch)]).toEqual([1, { leased: 1 }]);
    grid.agents[0]?.senses({ limits: undefined });
    await grid.finish(session, HOUR);
    expect(grid.running(batch)).toBe(2);
  });

  it('stays beside an older borrower when a limit of its machine changes', async () => {
    const grid = await team({ slots: 1 });
    const jobs = [await grid.run('ann', 1, HOUR), await open(grid, 'ann')] as const;
    await grid.pass(MINUTE);
    await setIdle(grid, jobs[1], true);
    grid.agents[0]?.senses({ limits: [{ by: 'user', cores: 1 }] });
    await grid.pass(MINUTE);
    expect([jobs.map(grid.running), await grid.ends(jobs[1])]).toEqual([[1, 1], { leased: 1 }]);
  });

  it('lends only if no other machine is free', async () => {
    const grid = await team({ slots: 1 }, { slots: 1 });
    await setIdle(grid, await open(grid, 'ann'), true);
    await grid.run('bob', 1, HOUR);
    expect(grid.agents.map(({ programs }) => programs.length)).toEqual([1, 1]);
  });
});

it('the memory into which a session has grown goes to no shard', async () => {
  const grid = await team({ slots: 8 });
  const session = await open(grid, 'ann', { env: { USED_MIB: '10000' } });
  await grid.pass(5 * SECOND);
  const batch = await grid.run('bob', 9, HOUR, { limits: { memoryMiB: 4_096, timeoutSeconds: 86_400, outputMiB: 1 } });
  expect([await grid.ends(session), grid.running(batch)]).toEqual([{ leased: 1 }, 1]);
});

describe('a changed time limit', () => {
  async function change(grid: Team, job: string, seconds: number): Promise<unknown> {
    const answer = grid.jobService.setTimeLimit(job, seconds, null).catch(String);
    await grid.pass(SECOND);
    return answer;
  }

  it('reaches running and waiting sessions, and moves the coordinator’s deadline', async () => {
    const grid = await team({ slots: 1 });
    const running = await open(grid, 'ann', { limits: { timeoutSeconds: 60 } });
    const waiting = await open(grid, 'ann');
    for (const job of [running, waiting]) expect(await change(grid, job, 36_000)).toMatchObject({ timeLimitSeconds: 36_000 });
    expect(programOf(grid, running)?.user?.changedTimeLimit?.()).toBe(36_000);
    await setIdle(grid, running, true);
    await grid.pass(9 * HOUR);
    expect([await grid.ends(running), programOf(grid, waiting)?.command.limits.timeoutSeconds]).toEqual([{ leased: 1 }, 36_000]);
    expect((await grid.jobService.spec(running, { tenant: 'default', name: 'root', role: 'admin' })).limits.timeoutSeconds).toBe(36_000);
    expect(await change(grid, running, 7_200)).toContain('has already run for 9');
  });

  it('is refused for other jobs', async () => {
    const grid = await team({ slots: 2 });
    expect(await change(grid, await grid.run('ann', 1, HOUR), 60)).toContain('only the time limit of a session');
  });
});

it('shares the grid as the example in docs/operate/sharing.md says', async () => {
  const grid = await team({ slots: 8 });
  const jobs = [await grid.run('ann', 100, HOUR), await grid.run('bob', 50, HOUR)] as const;
  await grid.pass(25 * SECOND);
  expect(jobs.map(grid.running)).toEqual([4, 4]);
  const session = await open(grid, 'ann');
  await grid.pass(10 * MINUTE);
  expect(jobs.map(grid.running)).toEqual([3, 4]);
  await Promise.all([grid.jobService.control(jobs[1], 'cancel', null), grid.pass(5 * SECOND)]);
  for (const isIdle of [false, true, false]) {
    await setIdle(grid, session, isIdle);
    expect([grid.running(jobs[0]), grid.running(session)]).toEqual([isIdle ? 8 : 7, 1]);
  }
  expect(await grid.ends(jobs[0])).toEqual({ leased: 8 });
});
