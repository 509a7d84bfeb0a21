import { expect, it, onTestFinished } from 'vitest';

import { LEASE_TERMS, MAX_LEASE_BYTES } from '#contract/agent/lease-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

import { calmGrid } from './worlds/calm-grid.ts';

/** Leases of workers, with the real coordinator and the real sessions of agents that have one slot each. All times are virtual. */

const CALL_MS = 20;
/** For the commits and messages of one placement. */
const PLACEMENT_MS = 100;

interface Setting {
  readonly devices?: number;
  readonly shardMs?: number;
  readonly replyTimes?: () => readonly number[];
}

async function gridOf({ devices = 1, shardMs = CALL_MS, replyTimes }: Setting = {}) {
  const grid = await calmGrid(
    1,
    devices,
    ({ input, process }) => (process === undefined ? shardMs : Buffer.from(input[0]?.bytes ?? []).toString() === 'long' ? 3_000 : CALL_MS),
    () => ({ capabilities: { kinds: ['wasm', 'process'], slots: 1 }, replyTimes }),
  );
  const { host, coordinator, database } = grid;
  for (const agent of grid.agents) agent.start();
  for (const agent of grid.agents) agent.senses({ owner: 'away' });
  await host.advance(3_000);
  onTestFinished(() => expect(grid.violations.list).toEqual([]));
  const service = coordinator.jobService ?? expect.unreachable('the coordinator has not started');
  let ids = 0;

  async function settled<T>(begin: () => Promise<T>): Promise<T> {
    let promise: Promise<T> | undefined;
    const state = { isSettled: false };
    coordinator.process.enter(() => void (promise = begin().finally(() => (state.isSettled = true))));
    for (let ms = 0; !state.isSettled && ms < 20_000; ms += 5) await host.advance(5);
    return state.isSettled && promise !== undefined ? promise : expect.unreachable('it has not ended');
  }

  async function openJob(tenant = 'default') {
    const [id, by] = [`00000000-0000-4000-9000-${String(ids++).padStart(12, '0')}`, { tenant, name: 'client', role: 'submitter' } as const];
    const needs = { limits: { memoryMiB: 1 }, constraints: { owner: 'away' } };
    const spec = JobSpec.parse({ version: 1, name: 'calls', run: ['x'], worker: {}, open: { calls: {} }, ...needs });
    await settled(() => service.submit({ id, spec }, by));

    async function send(text: string) {
      const call = { id: String(ids++), shard: { inputBase64: Buffer.from(text).toString('base64') }, waitMs: 1_000 };
      for (;;) {
        const { result, stored } = await service.call(id, call, by);
        if (result?.state === 'failed') throw new Error(result.reason);
        if (result) return { text: Buffer.from(result.outputBase64 ?? '', 'base64').toString(), stored, device: result.device };
      }
    }

    /** Calls without a pause from now on. Returns the calls that have ended. */
    function keepBusy() {
      const ended: (Awaited<ReturnType<typeof send>> & { at: number })[] = [];
      const loop = async (): Promise<never> => {
        for (;;) ended.push({ ...(await send(String(ended.length))), at: host.clock.now() });
      };
      coordinator.process.enter(() => void loop());
      onTestFinished(() => expect(ended.map(({ text }) => Number(text))).toEqual([...ended.keys()]));
      return ended;
    }

    const shards = () => database.tables.jobs.get(id)?.shards.map(({ state }) => state) ?? [];
    return { id, send, call: (text: string) => settled(() => send(text)), keepBusy, shards };
  }

  /** The time from now to the start of a job of one shard. */
  async function waitOf(changes: Partial<JobSpec>, tenant?: string): Promise<number> {
    const [from, job] = [host.clock.now(), grid.submit(1, changes, tenant)];
    await host.advance(2 * LEASE_TERMS.ms);
    return (grid.starts.find((start) => start.job === job)?.at ?? Infinity) - from;
  }

  return { ...grid, service, settled, openJob, waitOf };
}

it('serves calls without a commit, takes a new lease when one has expired, and gives up an idle one', async () => {
  const { openJob, host, database } = await gridOf();
  const job = await openJob();
  await job.call('first');
  const { commits } = database;
  for (const text of ['a', '', 'c']) expect(await job.call(text)).toMatchObject({ text, stored: false });
  expect([database.commits - commits, job.shards()]).toEqual([0, ['leased']]);
  await host.advance(LEASE_TERMS.idleMs + PLACEMENT_MS);
  expect(job.shards()).toEqual(['provisional']);
  const ended = job.keepBusy();
  await host.advance(2.5 * LEASE_TERMS.ms);
  expect(job.shards()).toEqual(['provisional', 'provisional', 'provisional', 'leased']);
  expect(ended.filter(({ stored }) => stored)).toEqual([]);
});

it('ends a lease for a call that is too large for it', async () => {
  const { openJob, starts, settled, host } = await gridOf();
  const job = await openJob();
  await job.call('small');
  const from = host.clock.now();
  const call = job.call('x'.repeat(MAX_LEASE_BYTES + 1));
  expect(await call).toMatchObject({ stored: true });
  expect((starts.at(-1)?.at ?? Infinity) - from).toBeLessThan(PLACEMENT_MS);
  expect(await settled(() => job.send('again'))).toMatchObject({ text: 'again', stored: false });
});

it.each([
  ['another tenant', {}, 'other', CALL_MS],
  ['a job of higher priority', { priority: 1 }, 'default', CALL_MS],
  ['a later job of its tenant, at the end of its lease', {}, 'default', LEASE_TERMS.ms],
])('a busy worker gives way to %s', async (_, changes, tenant, ms) => {
  const { openJob, host, waitOf } = await gridOf();
  const ended = (await openJob()).keepBusy();
  await host.advance(1_000);
  expect(await waitOf(changes, tenant)).toBeLessThan(ms + PLACEMENT_MS);
  expect(host.clock.now() - (ended.at(-1)?.at ?? 0)).toBeLessThan(CALL_MS + PLACEMENT_MS);
});

it('lets two busy tenants take turns in one slot', async () => {
  const { openJob, host } = await gridOf();
  const [one, other] = [await openJob('one'), await openJob('other')];
  const ended = [one.keepBusy(), other.keepBusy()];
  await host.advance(3_000);
  const [fewer = 0, more = 0] = ended.map(({ length }) => length).sort((a, b) => a - b);
  expect(fewer).toBeGreaterThan(3_000 / 2 / (CALL_MS + PLACEMENT_MS));
  expect(more - fewer).toBeLessThan(4);
});

it.each([
  ['its user returns', (agent) => agent.senses({ owner: 'present' })],
  ['its agent is killed', (agent) => agent.crash(false)],
] satisfies [string, (agent: Awaited<ReturnType<typeof gridOf>>['agents'][number]) => void][])(
  'moves the calls of a busy worker at once when %s',
  async (_, happen) => {
    const { openJob, host, agents } = await gridOf({ devices: 2 });
    const ended = (await openJob()).keepBusy();
    await host.advance(1_000);
    const [holder, count, from] = [agents.find(({ id }) => id === ended.at(-1)?.device), ended.length, host.clock.now()];
    happen(holder ?? expect.unreachable('no call has ended'));
    await host.advance(1_000);
    const moved = ended.slice(count + 1);
    expect(new Set(moved.map(({ device }) => device))).toEqual(new Set(agents.flatMap(({ id }) => (id === holder?.id ? [] : id))));
    expect((moved[0]?.at ?? Infinity) - from).toBeLessThan(3 * CALL_MS + PLACEMENT_MS);
  },
);

it('serves no call while its job is paused', async () => {
  const { openJob, host, service, settled } = await gridOf();
  const job = await openJob();
  const ended = job.keepBusy();
  await host.advance(1_000);
  await settled(() => service.control(job.id, 'pause', null));
  await host.advance(PLACEMENT_MS);
  const count = ended.length;
  await host.advance(1_000);
  expect(ended).toHaveLength(count);
  await settled(() => service.control(job.id, 'resume', null));
  await host.advance(1_000);
  expect(ended.length).toBeGreaterThan(count);
});

it('gives no call the reply to another, when a worker still replies after its call or its lease has ended', async () => {
  let replies = 0;
  const late = [[0, CALL_MS / 2], [LEASE_TERMS.idleMs + PLACEMENT_MS], [0, LEASE_TERMS.idleMs + PLACEMENT_MS], [0]];
  const { openJob, host } = await gridOf({ replyTimes: () => late[replies++ % late.length] ?? [] });
  const job = await openJob();
  const ended = job.keepBusy();
  await host.advance(10_000);
  expect(Math.min(ended.length, job.shards().length)).toBeGreaterThan(10);
});

it('finishes a long call although the socket is lost more often than the call takes', async () => {
  const { openJob, host, network, agents } = await gridOf({ devices: 2 });
  const job = await openJob();
  for (let ms = 1_000; ms < 30_000; ms += 1_000) host.scheduler.after(ms, () => agents.forEach(({ id }) => network.cut(id, 1)));
  const from = host.clock.now();
  expect(await job.call('long')).toMatchObject({ text: 'long' });
  expect(host.clock.now() - from).toBeLessThan(5_000);
});

it('stops a running call, and gives the next one a new lease', async () => {
  const { openJob, service, settled, host } = await gridOf();
  const job = await openJob();
  const order = { id: 'stopped', shard: { inputBase64: Buffer.from('long').toString('base64') }, waitMs: 1_000 };
  expect(await settled(() => service.call(job.id, order, { tenant: 'default', name: 'client', role: 'submitter' }))).not.toHaveProperty(
    'result',
  );
  expect(await settled(() => service.stopCall(job.id, order.id, 'other').catch((error: unknown) => error))).toMatchObject({
    code: 'NOT_FOUND',
  });
  await settled(() => service.stopCall(job.id, order.id, 'default'));
  expect(await job.call('next')).toMatchObject({ text: 'next', stored: false });
  const { result } = await settled(() => service.call(job.id, order, { tenant: 'default', name: 'client', role: 'submitter' }));
  expect(result).toMatchObject({ state: 'failed', reason: expect.stringContaining('its client stopped it') });
  await settled(() => service.close(job.id, undefined, 'default'));
  await host.advance(PLACEMENT_MS);
  expect(await settled(() => service.results(job.id, { cursor: '', waitMs: 0 }, 'default'))).toMatchObject({ results: [], ended: true });
});

it('gives a call to its newest request, and ends the wait of an earlier one', async () => {
  const { openJob, service, settled, host } = await gridOf();
  const job = await openJob();
  const order = { id: 'repeated', shard: { inputBase64: Buffer.from('long').toString('base64') }, waitMs: 5_000 };
  const request = () => service.call(job.id, order, { tenant: 'default', name: 'client', role: 'submitter' });
  const from = host.clock.now();
  expect(await settled(() => Promise.allSettled([request(), request()]))).toMatchObject([
    { reason: { code: 'BUSY' } },
    { value: { result: { state: 'done' } } },
  ]);
  expect(host.clock.now() - from).toBeLessThan(3_000 + PLACEMENT_MS);
});

it('does not hold a slot for each lease that a burst of calls has requested in vain', async () => {
  const { openJob, settled, host } = await gridOf();
  const job = await openJob();
  await settled(() => Promise.all(Array.from({ length: 20 }, (_, n) => job.send(String(n)))));
  await host.advance(LEASE_TERMS.idleMs + 20 * PLACEMENT_MS);
  expect(new Set(job.shards())).toEqual(new Set(['provisional']));
  expect(await job.call('later')).toMatchObject({ stored: false });
});

it.each(['default', 'other'])('the only shard of a grid finishes beside endless calls of the tenant %s', async (tenant) => {
  const { openJob, host, submit, coordinator, agents } = await gridOf({ shardMs: 200_000 });
  const shard = submit(1, { limits: { memoryMiB: 1, timeoutSeconds: 3_600, outputMiB: 1 } });
  await host.advance(1_000);
  const job = await openJob(tenant);
  const answeredAt: number[] = [];
  const call = (): void => void job.send('long').then(() => answeredAt.push(host.clock.now()) && call());
  coordinator.process.enter(call);
  await host.advance(500_000);
  expect(agents[0]?.programs.filter(({ command }) => command.job === shard)).toMatchObject([{ state: 'finished', suspensions: 2 }]);
  expect(Math.max(...answeredAt.map((at, n) => at - (answeredAt[n - 1] ?? 0)))).toBeLessThan(140_000);
});
