import { expect, it, vi } from 'vitest';

import type { JobPace } from '#actors/job/job.protocol.ts';
import { JobProgress } from '#actors/job/views/job-progress.ts';
import { officeGrid } from '#tests/support/office-grid.ts';

const PACE: JobPace = { waiting: 0, suspended: 0, atLeastMs: 0, attempts: new Set([2]) };

const running = (count: number, waiting = 0) => ({ running: count, suspended: 0, waiting });

it.each([
  [{}, false, { secondsLeft: 10 }],
  [{ atLeastMs: 61_000 }, false, { secondsLeft: 60 }],
  [{ atLeastMs: null, waiting: 1 }, false, { secondsLeft: null, noEstimate: 'overdue' }],
  [{ atLeastMs: null, waiting: 2 }, false, { secondsLeft: 10 }],
  [{ atLeastMs: null, waiting: 2, suspended: 1 }, true, { secondsLeft: null, noEstimate: 'suspended' }],
  [{ suspended: 1 }, false, { secondsLeft: null, noEstimate: 'suspended' }],
  [{ atLeastMs: 61_000, suspended: 1 }, true, { secondsLeft: 70 }],
])('estimates the end with %j, all suspended: %s', (pace, isSuspended, estimate) => {
  const progress = new JobProgress();
  progress.working(0, 0);
  progress.paced({ ...PACE, ...pace }, 9_000);
  expect(progress.view(10_000, 5, 10, isSuspended ? { ...running(0), suspended: 1 } : running(1))).toEqual({ fraction: 0.5, ...estimate });
});

it.each([
  [4, 300],
  [2, 600],
  [0, null],
])('does not estimate at the rate of 4 slots when it has %i', (slots, secondsLeft) => {
  const progress = new JobProgress();
  progress.working(0, 0);
  progress.view(0, 0, 48, running(4, 44));
  expect(progress.view(60_000, 8, 48, running(slots, 40 - slots)).secondsLeft).toBe(secondsLeft);
});

it('follows a lasting loss of slots with short shards, but not one batch', () => {
  const progress = new JobProgress();
  progress.working(0, 0);
  progress.view(0, 0, 1_000, running(4, 996));
  expect(progress.view(50_000, 200, 1_000, running(2, 798)).secondsLeft).toBe(200);
  expect(progress.view(70_000, 240, 1_000, running(2, 758)).secondsLeft).toBe(380);
});

it('counts the best attempt of a shard while that is leased', () => {
  const progress = new JobProgress();
  for (const [n, fraction] of [0.8, 0.1, 0.2].entries()) progress.report(0, n + 1, fraction);
  progress.forget(0, 3);
  expect(progress.view(0, 0, 1, running(1)).fraction).toBe(0.8);
  progress.paced(PACE, 0);
  expect(progress.view(0, 0, 1, running(1)).fraction).toBe(0.1);
  expect(progress.paced(PACE, 0)).toBe(false);
  expect(progress.paced({ ...PACE, attempts: new Set([2, 3]) }, 0)).toBe(true);
  expect(progress.view(0, 0, 1, running(1)).fraction).toBe(0.2);
});

it('counts interruptions only for a disturbed job, and warns of a shard that keeps losing its progress', async () => {
  const office = await officeGrid(1);
  const [desk, count] = [await office.add(), vi.spyOn(office.store, 'countInterruptions')];
  await office.finish(await office.submit(3, 1_000), 1_000);
  expect(count).not.toHaveBeenCalled();
  const job = await office.submit(1, 60_000);
  for (const warnings of [0, 1, 1]) {
    desk.senses({ owner: 'away' });
    await office.pass(10_000);
    desk.senses({ owner: 'present', paused: { until: null } });
    await office.pass(2_000);
    const losing = { code: 'losing', text: expect.stringMatching(/keeps losing its progress .*shards shorter/) };
    expect((await office.store.findJob(job))?.warnings ?? []).toEqual(Array.from({ length: warnings }, () => losing));
  }
  expect(count).toHaveBeenCalled();
});
