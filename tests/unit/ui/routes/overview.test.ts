import { expect, it } from 'vitest';

import { fleetTotals } from '#contract/api/device-status.ts';
import type { GridHistory } from '#contract/api/history.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { inventDevice, inventJob } from '#tests/support/invented-jobs.ts';

import { attentionItems, healthSentence, splitOpenJobs } from '../../../../ui/src/routes/overview/attention.ts';
import { headline, timesOf, withoutLeadingGap } from '../../../../ui/src/routes/overview/history-charts.ts';

const NOW = 10 ** 12;
const device = inventDevice(0);
const JOB = inventJob({ name: 'job', shards: 2, devices: [device], shardState: () => 'leased' }).summary;
const job = (name: string, more: Partial<JobSummary> = {}): JobSummary => ({ ...JOB, id: name, name, ...more });

it('lists faults before warnings, and no job that is old, retried or has waited briefly', () => {
  const jobs = [
    job('runs'),
    job('behind', { waiting: { status: 'waiting', text: 'behind runs' }, waitingSince: NOW - 119_000 }),
    job('late', { submittedBy: 'bob', waiting: { status: 'waiting', text: 'behind runs' }, waitingSince: NOW - 120_000 }),
    job('large', { waiting: { status: 'unplaceable', text: 'needs a GPU' } }),
    job('broken', { state: 'failed', finishedAt: NOW }),
    job('old', { state: 'failed', finishedAt: 0 }),
    job('retried', { state: 'failed', finishedAt: NOW }),
    job('retry', { state: 'done', finishedAt: NOW, inherited: { job: 'retried', shards: 1 } }),
  ];
  const totals = fleetTotals([{ ...device.summary, tooHot: true }]);
  const deployments = [0, 2].map((setAside) => ({ name: 'shop', tenant: `tenant ${setAside}`, setAside }));
  const items = attentionItems({
    totals,
    cells: [],
    jobs,
    models: [],
    deployments,
    missing: [{ part: 'disk', message: 'full' }],
    now: NOW,
  });
  expect(items.map(({ title }) => title)).toEqual([
    'The coordinator is impaired',
    'Deployment shop has set aside 2 messages',
    'Job broken failed',
    '1 device: too hot',
    'Job late of bob has waited 2m',
    'Job large is unplaceable',
  ]);
  expect(items.at(-1)?.detail).toBe('needs a GPU');
  expect(healthSentence(totals, splitOpenJobs(jobs), items.length)).toBe(
    '1 of 1 device connected, 1 job running, 3 waiting. 6 things need attention.',
  );
});

it('gives a reason once for all jobs that have it', () => {
  const lacking = (name: string, text: string): JobSummary => job(name, { waiting: { status: 'unplaceable', text } });
  const jobs = [lacking('a', 'needs a GPU'), lacking('b', 'needs Windows'), lacking('c', 'needs a GPU')];
  const items = attentionItems({ totals: fleetTotals([]), cells: [], jobs, models: [], deployments: [], missing: [], now: NOW });
  expect(items.map(({ title, detail }) => [title, detail])).toEqual([
    ['2 jobs are unplaceable', 'needs a GPU'],
    ['Job b is unplaceable', 'needs Windows'],
  ]);
});

it('shows neither an old value nor 0 for a time that was not recorded', () => {
  expect([headline([5, 7, null], false), headline([5, null, null], false)]).toEqual([7, null]);
  expect([headline([1, null, 2], true), headline([null], true)]).toEqual([3, null]);
});

it('starts the charts at the first sample, and keeps the gaps after it', () => {
  const devices = Array.from({ length: 100 }, (_, n) => (n === 40 || n === 99 ? 1 : null));
  const shown = withoutLeadingGap({ from: 0, stepMs: 10, series: { devices } } as GridHistory);
  expect([timesOf(shown)[0], shown.series.devices]).toEqual([400, devices.slice(40)]);
});

it('lists a used-up storage quota, and no job that has only a note', () => {
  const jobs = [job('restarted', { state: 'done', finishedAt: NOW, notes: ['a shard started again with more memory'] })];
  const storage = [9, 10].map((usedBytes) => ({ tenant: `t${usedBytes}`, usedBytes, quotaBytes: 10 }));
  const items = attentionItems({ totals: fleetTotals([]), cells: [], jobs, models: [], deployments: [], missing: [], storage, now: NOW });
  expect(items.map(({ title }) => title)).toEqual(['Tenant t10 has used up its storage quota']);
});
