import { expect, it, onTestFinished } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { RECLAIMED } from '#store/history.ts';

import { calmGrid } from './worlds/calm-grid.ts';

/** Leasing ahead, with the real coordinator and the real sessions of agents that have two slots each. All times are virtual. */

async function gridOf(devices: number, durationMs: (command: AttemptSpec, device: number) => number, started = devices) {
  const grid = await calmGrid(1, devices, durationMs);
  const { host, database, agents, starts } = grid;
  for (const agent of agents.slice(0, started)) agent.start();
  await host.advance(3_000);
  onTestFinished(() => expect(grid.violations.list).toEqual([]));
  const attemptsOf = (job: string) =>
    (database.tables.jobs.get(job)?.shards ?? []).flatMap(({ id }) => database.tables.attemptsOfShard.get(id) ?? []);
  return {
    ...grid,
    attemptsOf,
    control: (job: string, action: 'pause' | 'resume') =>
      host.scheduler.after(0, () => void grid.coordinator.jobService?.control(job, action, null)),
    leased: (job: string, device?: string) =>
      attemptsOf(job).filter((one) => one.state === 'leased' && (device ?? one.device) === one.device).length,
    startsOf: (job: string) => starts.filter((start) => start.job === job),
    /** Returns how long it took. No shard may have failed or started twice on one machine. */
    async finish(job: string, limitMs = 120_000): Promise<number> {
      const from = host.clock.now();
      while (database.tables.jobs.get(job)?.row.state !== 'done' && host.clock.now() - from < limitMs) await host.advance(20);
      expect(database.tables.jobs.get(job)?.row.state).toBe('done');
      expect(attemptsOf(job).filter(({ state, reason }) => state !== 'voted' && reason !== RECLAIMED)).toEqual([]);
      const names = starts.filter((start) => start.job === job).map(({ device, shard }) => `${device} ${shard}`);
      expect(new Set(names).size).toBe(names.length);
      return host.clock.now() - from;
    },
  };
}

it('keeps both slots of a machine busy with short shards, never runs more, and signs their votes in batches', async () => {
  const grid = await gridOf(1, () => 10);
  const job = grid.submit(600);
  expect(await grid.finish(job)).toBeLessThan(1.1 * 300 * 10);
  const times = grid.startsOf(job).map(({ at }) => at);
  expect(times.filter((at, n) => n >= 2 && at - times[n - 2] < 10 - 1e-6)).toEqual([]);
  expect(new Set(grid.database.tables.jobs.get(job)?.votes.map(({ signature }) => signature)).size).toBeLessThan(40);
});

it.each([
  ['long shards', 5_000, {}, 2],
  ['shards of a second', 1_000, {}, 4],
  ['a job with maxParallel', 200, { maxParallel: 3 }, 3],
])('leases no more ahead than it should for %s', async (_name, ms, changes, most) => {
  const grid = await gridOf(1, () => ms);
  const job = grid.submit(20, changes);
  const leased: number[] = [];
  for (let n = 0; n < 200; n++) {
    await grid.host.advance(ms / 20);
    // A vote that waits for its batch is still a lease.
    leased.push(
      grid.leased(job) -
        (changes.maxParallel ? 0 : grid.startsOf(job).length - grid.attemptsOf(job).filter(({ state }) => state === 'voted').length - 2),
    );
  }
  expect(Math.max(...leased.slice(25, 150))).toBe(most);
  await grid.finish(job);
});

it.each([
  ['a job of higher priority', { priority: 1 }, 'default'],
  ['the job of another tenant', {}, 'other'],
])('takes queued shards back for %s', async (_name, changes, tenant) => {
  const grid = await gridOf(1, () => 100);
  const first = grid.submit(200);
  await grid.host.advance(3_000);
  expect(grid.leased(first)).toBeGreaterThan(8);
  const from = grid.host.clock.now();
  const second = grid.submit(40, changes, tenant);
  await grid.finish(second);
  expect(grid.startsOf(second)[0].at - from).toBeLessThan(300);
  await grid.finish(first);
});

it.each([
  ['raised', 1, 5],
  ['lowered', 0, -5],
])('takes queued shards back when a priority is %s', async (_name, changed, priority) => {
  const grid = await gridOf(1, () => 100);
  const jobs = [grid.submit(200, { priority: 1 }), grid.submit(40)];
  await grid.host.advance(3_000);
  expect(grid.leased(jobs[0])).toBeGreaterThan(8);
  const [from, started] = [grid.host.clock.now(), grid.startsOf(jobs[1]).length];
  grid.host.scheduler.after(0, () => void grid.coordinator.jobService?.setPriority(jobs[changed], priority, null));
  await grid.finish(jobs[1]);
  expect(grid.startsOf(jobs[1])[started].at - from).toBeLessThan(300);
  expect(grid.startsOf(jobs[0]).length).toBeLessThan(80);
  await grid.finish(jobs[0]);
});

it('restarts one shard more often than it may fail, and before less urgent work', async () => {
  const grid = await gridOf(1, () => 10_000);
  const job = grid.submit(2, { maxFailures: 1 });
  await grid.host.advance(500);
  const later = grid.submit(1, { priority: -1 });
  for (let n = 0; n < 3; n++) {
    await grid.host.advance(1_000);
    grid.host.scheduler.after(0, () => void grid.coordinator.jobService?.restartShard(job, 1, null));
  }
  await grid.host.advance(1_000);
  expect(grid.startsOf(later)).toEqual([]);
  await grid.host.advance(15_000);
  expect(grid.database.tables.jobs.get(job)?.row.state).toBe('done');
  expect(
    grid
      .startsOf(job)
      .map(({ shard }) => shard)
      .sort((a, b) => a - b),
  ).toEqual([0, 1, 1, 1, 1]);
  expect(grid.attemptsOf(job).map(({ state }) => state)).toEqual(['voted', 'released', 'released', 'released', 'voted']);
});

it('lets two tenants queue side by side, with half of the machine each', async () => {
  const grid = await gridOf(1, () => 20);
  const jobs = [grid.submit(300, {}, 'one'), grid.submit(300, {}, 'two')];
  await grid.host.advance(4_000);
  for (const job of jobs) expect(grid.startsOf(job).length).toBeGreaterThan(170);
  for (const job of jobs) await grid.finish(job);
});

it('lets a third tenant take turns on two slots', async () => {
  const grid = await gridOf(1, () => 50);
  const jobs = ['one', 'two', 'three'].map((tenant) => grid.submit(100, {}, tenant));
  await grid.host.advance(4_000);
  for (const job of jobs) expect(grid.startsOf(job).length).toBeGreaterThan(25);
});

it('keeps its queue when the job that waits is less urgent', async () => {
  const grid = await gridOf(1, () => 20);
  const jobs = [grid.submit(300, { priority: 1 }), grid.submit(10)];
  expect(await grid.finish(jobs[0])).toBeLessThan(1.1 * 150 * 20);
});

it('moves queued shards to a machine that is idle', async () => {
  const grid = await gridOf(2, () => 100, 1);
  const job = grid.submit(58);
  await grid.host.advance(2_100);
  expect(grid.attemptsOf(job)).toHaveLength(58);
  grid.agents[1].start();
  await grid.finish(job);
  expect(grid.startsOf(job).filter(({ device }) => device === grid.agents[1].id).length).toBeGreaterThan(3);
});

it('takes shards back that wait behind unexpectedly long ones', async () => {
  const grid = await gridOf(1, ({ shard }) => (shard === 50 || shard === 51 ? 20_000 : 20));
  const job = grid.submit(300);
  await grid.host.advance(4_000);
  expect(grid.leased(job)).toBe(2);
  await grid.finish(job);
});

it('starts no queued shard once the user has returned, and takes them back', async () => {
  const grid = await gridOf(1, () => 100);
  const job = grid.submit(100, { constraints: { owner: 'away', power: 'mains', maxCelsius: 90 } });
  await grid.host.advance(2_000);
  grid.agents[0].senses({ owner: 'present' });
  await grid.host.advance(1);
  const started = grid.startsOf(job).length;
  await grid.host.advance(500);
  // The two that had started stay suspended.
  expect([grid.startsOf(job).length, grid.leased(job)]).toEqual([started, 2]);
  grid.agents[0].senses({ owner: 'away' });
  await grid.finish(job);
});

it('takes the queue back when its job is paused', async () => {
  const grid = await gridOf(1, () => 100);
  const job = grid.submit(100);
  await grid.host.advance(2_000);
  grid.control(job, 'pause');
  await grid.host.advance(100);
  const started = grid.startsOf(job).length;
  await grid.host.advance(500);
  expect([grid.startsOf(job).length, grid.leased(job)]).toEqual([started, 0]);
  grid.control(job, 'resume');
  await grid.finish(job);
});

it.each([1, 2, 3])('takes at most 1.1 times a greedy schedule with mixed run times on four machines (seed %i)', async (seed) => {
  const random = seededRandom(seed);
  const durations = Array.from({ length: 600 }, () => (random() < 0.04 ? 3_000 : random() < 0.3 ? 400 : 20) * (0.5 + random()));
  const slots = Array.from({ length: 8 }, () => 0);
  for (const ms of durations) slots[slots.indexOf(Math.min(...slots))] += ms;
  const grid = await gridOf(4, ({ shard }) => durations[shard]);
  expect((await grid.finish(grid.submit(durations.length))) / Math.max(...slots)).toBeLessThan(1.1);
});

it('queues both attempts of a quorum, on machines of different speeds', async () => {
  const grid = await gridOf(2, (_command, device) => 10 + 20 * device);
  expect(await grid.finish(grid.submit(300, { quorum: 2 }))).toBeLessThan(1.1 * 150 * 30);
});
