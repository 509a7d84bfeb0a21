import { expect, it } from 'vitest';

import { ASK } from '#actors/ask-deadlines.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { OpenJob } from '#actors/model-pool/servers/server-jobs.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';

const sha256 = 'a'.repeat(64);
const server = {
  order: { model: 'm', sha256, port: 1, startSeconds: 900 },
  spec: JobSpec.parse({ version: 1, name: 'm', run: ['serve'], shards: { count: 1 } }),
};

/** A pool whose jobs all meet one fate. */
function poolOf(
  { system, host }: Stage,
  fate: 'fails' | 'finds no machine' | 'fails once, then waits',
  keepLoaded = false,
  failed: object[] = [],
  machines: string[] = [],
  traits?: object,
) {
  let device: string | undefined;
  const open = new Map<string, OpenJob>();
  const starts: number[] = [];
  const cancelled = new Set<string>();
  const jobs = {
    async submit(id: string, _server: unknown, purpose: OpenJob['purpose']) {
      device = machines.find((each) => !purpose.avoided?.includes(each));
      starts.push(Math.round(host.clock.now() / 60_000));
      if (fate === 'finds no machine' || (fate !== 'fails' && starts.length > 1))
        open.set(id, { id, sha256, purpose, submittedAt: host.clock.wall(), phase: 'waiting' });
    },
    cancel: async (id: string) => open.delete(id) && cancelled.add(id),
    open: async () => [...open.values()],
    waitOf: async () => ({ reason: 'no GPU', hasNoMachine: fate === 'finds no machine' }),
    lastFailed: async () => failed,
    failureOf: async (job: string) => (cancelled.has(job) ? undefined : { job, device, reason: 'exit code 1', log: '' }),
  };
  const args = {
    services: { store: createMemoryStore(), log: logRecord() },
    model: { name: 'm', sha256, size: 1, contextSize: 64 },
    known: () => ({ stored: null, offers: [], server: { ...server, traits }, settings: { ...DEFAULT_SETTINGS, keepLoaded } }),
    serving: new Map(),
    serverJobs: () => jobs,
    allModels: () => ({ find: async () => null, machines: async () => machines.map((each) => ({ device: each })) }),
  };
  return { open, starts, pool: system.spawn({ id: 'pool', actor: modelPoolActor, restart: 'transient', args: args as never }) };
}

it('doubles the pause between the starts of a failing server that is kept loaded', () =>
  withSystem(async (stage) => {
    const { starts } = poolOf(stage, 'fails', true);
    await stage.host.advance(480_000);
    expect(starts).toEqual([0, 1, 3, 7]);
  }));

it('continues the pause of a server that failed before the pool started', () =>
  withSystem(async (stage) => {
    const failed = ['third', 'second', 'first'].map((id) => ({
      id,
      submittedAt: stage.host.clock.wall(),
      finishedAt: stage.host.clock.wall(),
    }));
    const { starts, pool } = poolOf(stage, 'fails', true, failed);
    await stage.host.advance(5_000);
    expect((await pool.report(undefined, ASK)).server).toMatchObject({ state: 'failed', failure: { job: 'third' } });
    await stage.host.advance(700_000);
    expect(starts).toEqual([2, 10]);
  }));

it('does not count the crashes of servers that had run for long', () =>
  withSystem(async (stage) => {
    const finishedAt = stage.host.clock.wall();
    const failed = ['third', 'second', 'first'].map((id) => ({ id, submittedAt: finishedAt - 86_400_000, finishedAt }));
    const { starts } = poolOf(stage, 'fails', true, failed);
    await stage.host.advance(5_000);
    expect(starts).toEqual([0]);
  }));

it('cancels an admin’s load that finds no machine for five minutes', () =>
  withSystem(async (stage) => {
    const { pool, open } = poolOf(stage, 'finds no machine');
    void pool.load({}, ASK);
    await stage.host.advance(290_000);
    expect(open.size).toBe(1);
    await stage.host.advance(20_000);
    expect(open.size).toBe(0);
  }));

it('leaves the running job of another coordinator alone when its model is removed', () =>
  withSystem(async (stage) => {
    const { pool, open } = poolOf(stage, 'fails');
    await stage.host.advance(2_000);
    open.set('other', { id: 'other', sha256, purpose: { claimant: 'request', limits: {} }, submittedAt: 0, phase: 'running' });
    pool.close({ successor: null });
    await stage.host.advance(5_000);
    expect(open.size).toBe(1);
  }));

it('tries each machine once before it pauses', () =>
  withSystem(async (stage) => {
    const { starts } = poolOf(stage, 'fails', true, [], ['a', 'b', 'c']);
    await stage.host.advance(240_000);
    expect(starts).toEqual([0, 0, 0, 1, 1, 1, 3, 3, 3]);
  }));

it.each(['an admin’s load', 'an hour'])('a waiting job stops avoiding a machine after %s', (cause) =>
  withSystem(async (stage) => {
    const { pool, open } = poolOf(stage, 'fails once, then waits', true, [], ['a', 'b']);
    const avoided = () => [...open.values()].map(({ purpose }) => purpose.avoided);
    await stage.host.advance(10_000);
    expect(avoided()).toEqual([['a']]);
    if (cause === 'an hour') await stage.host.advance(3_600_000);
    else void pool.load({}, ASK);
    await stage.host.advance(5_000);
    expect(avoided()).toEqual([undefined]);
  }),
);

it('stored crashes delay only the start of a server that is kept loaded', () =>
  withSystem(async (stage) => {
    const now = stage.host.clock.wall();
    const failed = ['third', 'second', 'first'].map((id) => ({ id, submittedAt: now, finishedAt: now }));
    const { starts, pool } = poolOf(stage, 'fails', true, failed, [], { contextSize: 64, images: false });
    await stage.host.advance(5_000);
    // Requests are refused until `retryAt`.
    expect((await pool.report(undefined, ASK)).server?.failure?.retryAt).toBe(now);
    await stage.host.advance(200_000);
    expect(starts).toEqual([2, 3]);
  }));
