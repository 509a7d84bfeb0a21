import { expect, it, vi } from 'vitest';

import type { Audience } from '#actors/feed/feed.actor.ts';
import { jobStatus } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { WaitMonitor, withWaits } from '#actors/waits/wait-monitor.ts';
import type { Log } from '#runtime/observe/log.ts';
import { withSystem } from '#tests/support/actors.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

const jobId = (n: number): string => `6b5d3f0a-8f5e-4b0e-9f3e-${String(n).padStart(12, '0')}`;
const answers: Answer = ({ shard }) => ({ output: new TextEncoder().encode(`result ${shard}`) });
const neverEnds: Answer = () => null;

interface Scenario {
  readonly grid: SimulatedGrid;
  /** Advances the clock, and returns the job as the list shows it. */
  readonly listed: (n: number, afterMs?: number) => Promise<JobSummary | undefined>;
  readonly pushed: JobSummary[];
}

async function run(scenario: (parts: Scenario) => Promise<void>): Promise<void> {
  await withSystem(async (stage) => {
    const pushed: JobSummary[] = [];
    const errors: unknown[] = [];
    const clients: Audience = { job: () => {}, jobChanged: (job) => void pushed.push(job), jobsGone: () => {}, device: () => {} };
    const grid = await simulatedGrid(stage, { watchers: { jobChanged: (job) => monitor.observing(clients).jobChanged(job) } });
    const monitor = new WaitMonitor({
      store: grid.store,
      jobs: grid.jobService,
      placement: grid.refs.placement,
      host: stage.host,
      log: { debug: (fields: unknown) => void errors.push(fields) } as Log,
      diskFull: async () => null,
      onChange: (job) => clients.jobChanged(job),
    });
    monitor.start();
    async function listed(n: number, afterMs = 4_000): Promise<JobSummary | undefined> {
      await stage.host.advance(afterMs);
      return (await withWaits(grid.jobService, monitor).list(null, 1_000)).find(({ id }) => id === jobId(n));
    }
    await scenario({ grid, listed, pushed });
    expect(errors).toEqual([]);
    monitor.stop();
    await grid.close();
  });
}

it('names the unmet requirement of an unplaceable job, pushes it once, and clears it when a suitable device joins', async () => {
  await run(async ({ grid, listed, pushed }) => {
    await grid.addDevice('aa', answers, { sandbox: 'limited' });
    (await grid.addDevice('bb', answers, { sandbox: 'limited' })).cut({ loseWork: true });
    await grid.submit(jobId(1), 1, 1, { changes: { resources: { sandbox: 'strong' } } });
    const lacks = [{ reason: 'sandbox', devices: 2, text: expect.stringMatching(/^\w+ and \w+ have a weaker sandbox .*corpgrid doctor/) }];
    const waiting = { status: 'unplaceable', reason: 'sandbox', text: 'no device has a strong sandbox', lacks };
    expect(await listed(1, 8_000)).toMatchObject({ state: 'running', waiting });
    expect(pushed.flatMap((job) => job.waiting ?? [])).toEqual([waiting]);
    await grid.addDevice('cc', neverEnds, { sandbox: 'strong' });
    const started = await listed(1, 500);
    expect(started && [jobStatus(started), started.waiting, pushed.at(-1)?.waiting]).toEqual(['running', undefined, undefined]);
  });
});

it('calls a job waiting, not unplaceable, while its only suitable device is disconnected', async () => {
  await run(async ({ grid, listed }) => {
    await grid.addDevice('aa', answers, { sandbox: 'limited' });
    const suitable = await grid.addDevice('bb', neverEnds, { sandbox: 'strong' });
    await grid.submit(jobId(1), 1, 1, { changes: { resources: { sandbox: 'strong' } } });
    expect((await listed(1))?.waiting).toBeUndefined();
    suitable.cut({ loseWork: true });
    expect((await listed(1))?.waiting).toMatchObject({ status: 'waiting', reason: 'absent' });
  });
});

it('gives each job its place, and names jobs and people only within the same tenant', async () => {
  await run(async ({ grid, listed }) => {
    await grid.addDevice('aa', neverEnds);
    await grid.submit(jobId(1), 2, 1, { person: 'ann', changes: { name: 'render' } });
    await listed(1, 500);
    await grid.submit(jobId(2), 1, 1, { person: 'bob', changes: { name: 'report' } });
    await grid.submit(jobId(3), 1, 1, { tenant: 'other', person: 'cy' });
    await grid.submit(jobId(4), 1, 1, { person: 'ann' });
    expect((await listed(2))?.waiting).toMatchObject({
      status: 'waiting',
      reason: 'slots',
      text: 'behind render (ann), in place 2 of the queue',
      ahead: { id: jobId(1), name: 'render' },
      queue: { ahead: '1 job of another tenant', holders: 'render (ann) with 2 of 2 shards running', isBehindOwn: false },
    });
    const foreign = (await listed(3, 0))?.waiting;
    expect(foreign?.text).toBe('behind the jobs of another tenant, in place 1 of the queue');
    expect(JSON.stringify(foreign)).not.toMatch(/render|report|\bann|bob|default|00000/);
    expect((await listed(4, 0))?.waiting?.queue).toMatchObject({
      place: 3,
      ahead: 'report (bob), 1 job of another tenant',
      isBehindOwn: true,
      start: expect.stringMatching(/^not known/),
      obstacles: [{ reason: 'share', text: expect.stringContaining('--priority 1') }],
    });
    expect((await listed(1, 0))?.waiting).toBeUndefined();
  });
});

it('keeps the start of a wait when the job changes', async () => {
  await run(async ({ grid, listed }) => {
    await grid.submit(jobId(1), 1, 1);
    const since = (await listed(1))?.waitingSince ?? expect.unreachable();
    await grid.jobService.setPriority(jobId(1), 5, null);
    expect((await listed(1))?.waitingSince).toBe(since);
  });
});

it('calls a job unplaceable whose quorum needs more devices than are enrolled', async () => {
  await run(async ({ grid, listed }) => {
    await grid.addDevice('aa', answers);
    await grid.submit(jobId(1), 1, 2);
    expect((await listed(1))?.waiting).toMatchObject({ status: 'unplaceable', reason: 'barred' });
  });
});

it('explains more equal jobs than one poll has explanations for, and reads no device for a list', async () => {
  await run(async ({ grid, listed }) => {
    await grid.addDevice('aa', answers);
    for (let n = 1; n <= 50; n++) await grid.submit(jobId(n), 1, 1, { changes: { resources: { cores: 64 } } });
    expect((await listed(50, 2_500))?.waiting?.text).toBe('no device has 64 cores');
    const reads = vi.spyOn(grid.store, 'listDevices');
    await listed(1, 0);
    expect(reads).toHaveBeenCalledTimes(0);
    await listed(1, 1_000);
    expect(reads).toHaveBeenCalledTimes(1);
  });
});
