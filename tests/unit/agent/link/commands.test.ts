import { mkdir, rmdir } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { LAST_CHECKPOINT_MS } from '#agent/link/preemption.ts';
import type { LinkRef } from '#agent/link/link.protocol.ts';
import type { FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';

import { fence, openScene, run, vote, type Scene } from './scene.ts';

const MAILBOX = 65_536;

const stop = (seq: number): ToAgent => ({ type: 'stop', partition: 3, fence: fence(seq), reason: 'cancelled' });

const running = async (session: LinkRef): Promise<number> => (await session.report(undefined, { timeoutMs: 5_000 })).running;

/** Runs an action that waits for a slow disk, and checks that heartbeats continue meanwhile. */
async function beatBeside(
  work: unknown,
  { slow, heartbeats, pass }: { slow: PromiseWithResolvers<void> } & Pick<Scene, 'heartbeats' | 'pass'>,
): Promise<void> {
  const passed = pass(4_000);
  await expect
    .poll(() => heartbeats.length)
    .toBeGreaterThan(3)
    .finally(slow.resolve);
  await Promise.all([work, passed]);
}

describe('commands from the grid', () => {
  it('are consumed, and return flow-control credit, only once they have been carried out', async () => {
    const { session, events, began } = await openScene();
    const consumed = events.onMessage(run(1));
    expect(began).toEqual([]);
    await consumed;
    expect(began).toEqual([1]);
    await events.onMessage(stop(1));
    expect(await running(session)).toBe(0);
  });

  it('do not leave the link idle while they are frames of a split model', async () => {
    const { events, window, pass } = await openScene();
    events.onOpen({ resumed: false });
    await pass(1_100);
    expect(window.isIdle).toBe(true);
    await events.onMessage({ type: 'frame', stage: 0, frame: new Uint8Array() });
    expect(window.isIdle).toBe(false);
    await pass(15_100);
    expect(window.isIdle).toBe(true);
  });

  it('do not start if their stop has overtaken them', async () => {
    const { session, events, began } = await openScene();
    await events.onMessage(stop(7));
    await events.onMessage(run(7));
    await events.onMessage(run(8));
    expect(began).toEqual([8]);
    expect(await running(session)).toBe(1);
  });

  it('that find the mailbox full throw and end the session, so that the link returns them to the grid', async () => {
    const { session, events } = await openScene();
    const taken: (void | Promise<void>)[] = [];
    const flood = (): void => {
      while (taken.length <= MAILBOX) taken.push(events.onMessage({ type: 'drain', on: true }));
    };
    expect(flood).toThrow('no capacity for the command drain');
    await Promise.all(taken.map(async (consumed) => consumed));
    expect(await running(session)).toBe(0);
  });
});

const released = (reported: readonly FromAgent[]): number[] => reported.flatMap((m) => (m.type === 'attemptReleased' ? [m.fence.seq] : []));

describe('a drain', () => {
  const drain = (graceSeconds: number): ToAgent => ({ type: 'drain', on: true, graceSeconds });
  const undrain: ToAgent = { type: 'drain', on: false };
  const checkpoint = (seq: number): Parameters<LinkRef['checkpoint']>[0] => {
    return { type: 'checkpoint', fence: fence(seq), event: 'stored', checkpoint: { sha256: 'c'.repeat(64), size: 1 }, steps: 1 };
  };

  it('finishes at once if nothing runs, and is reported again to a new session', async () => {
    const { events, reported } = await openScene();
    await events.onMessage(drain(60));
    await events.onMessage(drain(60));
    expect(reported).toEqual([{ type: 'drained' }, { type: 'drained' }]);
  });

  it('is not logged on connection if there is none', async () => {
    const { events, logged } = await openScene();
    await events.onMessage(undrain);
    expect(logged).toEqual([]);
    await events.onMessage(drain(60));
    await events.onMessage(undrain);
    expect(logged).toEqual(['the grid is draining this machine: it accepts no new work', 'this machine accepts work again']);
  });

  it('refuses new work and lets running work finish, until an undrain', async () => {
    const { session, events, began, reported } = await openScene();
    await events.onMessage(run(1));
    await events.onMessage(drain(60));
    await events.onMessage(run(2));
    expect([began, released(reported)]).toEqual([[1], [2]]);
    session.failed({ fence: fence(1), job: run(1).job, shard: 0, reason: 'it trapped' });
    expect(await running(session)).toBe(0);
    expect(reported.map((m) => m.type)).toEqual(['attemptReleased', 'attemptFailed', 'drained']);
    await events.onMessage(undrain);
    await events.onMessage(run(3));
    expect(began).toEqual([1, 3]);
  });

  it('releases attempts that outlast the grace period', async () => {
    const { session, events, asked, reported, pass } = await openScene();
    await events.onMessage(run(1));
    await events.onMessage(drain(0));
    await pass(100);
    await expect.poll(() => reported.map((m) => m.type)).toEqual(['attemptReleased', 'drained']);
    expect([asked, await running(session)]).toEqual([[1], 0]);
  });

  it('requests checkpoints near the end of the grace period, and releases attempts that made one', async () => {
    const { session, events, asked, reported, pass } = await openScene();
    for (const seq of [1, 2]) await events.onMessage(run(seq));
    session.checkpoint(checkpoint(1));
    await events.onMessage(drain(4));
    expect(released(reported)).toEqual([]);
    await pass(1_900);
    expect(asked).toEqual([]);
    await pass(200);
    expect(asked).toEqual([1, 2]);
    session.checkpoint(checkpoint(2));
    expect(await running(session)).toBe(1);
    expect(released(reported)).toEqual([2]);
    await pass(1_700);
    expect(released(reported)).toEqual([2]);
    await pass(300);
    expect(released(reported)).toEqual([2, 1]);
    await expect.poll(() => reported.at(-1)).toEqual({ type: 'drained' });
  });

  it('without a grace period gets no reply', async () => {
    const { events, reported, began } = await openScene();
    await events.onMessage({ type: 'drain', on: true });
    await events.onMessage(run(1));
    expect([reported, began]).toEqual([[], [1]]);
  });
});

describe('a full disk', () => {
  const failures = (reported: readonly FromAgent[]): number[] => reported.flatMap((m) => (m.type === 'attemptFailed' ? [m.fence.seq] : []));

  it('fails only the attempt whose vote cannot be written', async () => {
    const { folder, session, events, reported } = await openScene();
    for (const seq of [1, 2]) await events.onMessage(run(seq));
    // Writing to a name that is taken fails, as it would on a full disk.
    await mkdir(path.join(folder, 'votes.journal'));
    session.finished({ vote: vote(1) });
    expect(await running(session)).toBe(1);
    await expect.poll(() => failures(reported)).toEqual([1]);
    await rmdir(path.join(folder, 'votes.journal'));
    session.finished({ vote: vote(2) });
    expect(await session.report(undefined, { timeoutMs: 5_000 })).toMatchObject({ running: 0, unsettledVotes: 1 });
  });

  it('drops the oldest result for a new one, and reports that', async () => {
    const { session, events, reported } = await openScene({ maxVotes: 2 });
    for (const seq of [1, 2, 3]) {
      await events.onMessage(run(seq));
      session.finished({ vote: vote(seq) });
    }
    await expect.poll(() => failures(reported)).toEqual([1]);
    await expect.poll(() => session.report(undefined, { timeoutMs: 5_000 })).toMatchObject({ running: 0, unsettledVotes: 2 });
  });

  it('fails only the commands that arrive while it is full', async () => {
    const { folder, events, began, reported } = await openScene();
    const blocked = path.join(folder, 'epochs.json.new');
    await mkdir(blocked);
    for (let seq = 1; seq <= 10; seq++) await events.onMessage(run(seq));
    expect([began, failures(reported)]).toEqual([[], [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]]);
    await rmdir(blocked);
    await events.onMessage(run(11));
    expect(began).toEqual([11]);
  });

  it('keeps nothing running that the grid has stopped', async () => {
    const { folder, session, events } = await openScene();
    await events.onMessage(run(1));
    await mkdir(path.join(folder, 'epochs.json.new'));
    // A new coordinator has a higher epoch, which cannot be written.
    await events.onMessage({ ...run(2), fence: { epoch: 2, seq: 2 } });
    await events.onMessage({ ...stop(1), partition: 4 } as ToAgent);
    expect(await running(session)).toBe(0);
  });
});

describe('a machine that is being reclaimed', () => {
  const present: Vitals = { ...UNKNOWN_VITALS, owner: 'present' };

  it('suspends its attempts while it is in use, and keeps them', async () => {
    const { session, machine, events, suspensions, reported, pass } = await openScene();
    await events.onMessage(run(1));
    machine.vitals = present;
    await pass(6_000);
    expect(suspensions).toEqual([1]);
    machine.vitals = UNKNOWN_VITALS;
    await pass(6_000);
    expect(suspensions).toEqual([1, -1]);
    machine.vitals = present;
    await pass(600_000);
    expect([suspensions, released(reported), await running(session)]).toEqual([[1, -1, 1], [], 1]);
  });

  it('suspends its attempts until it has cooled down', async () => {
    const { machine, events, suspensions, reported, pass } = await openScene();
    await events.onMessage(run(1));
    const becomes = async (celsius: number, ms: number): Promise<void> => {
      machine.vitals = { ...UNKNOWN_VITALS, celsius };
      await pass(ms);
    };
    const rounds = 4;
    for (let round = 0; round < rounds; round++) {
      await becomes(96, 30_000);
      // At this temperature it would overheat again at once.
      await becomes(90, 30_000);
      await becomes(80, 6_000);
    }
    expect([suspensions, released(reported)]).toEqual([Array.from({ length: rounds }, () => [1, -1]).flat(), []]);
  });

  it('leaves attempts running if their job allows it', async () => {
    const { session, machine, events, suspensions, reported, pass } = await openScene();
    machine.vitals = present;
    await events.onMessage({ ...run(1), through: ['owner'] });
    await events.onMessage({ ...run(3), through: ['battery'] });
    await pass(6_000);
    expect([suspensions, released(reported), await running(session)]).toEqual([[3], [], 2]);
  });
});

describe('a machine that its owner has paused', () => {
  const paused: Vitals = { ...UNKNOWN_VITALS, owner: 'present', paused: { until: null } };
  const everySeconds = 60;

  it('releases all attempts at once, whatever their job allows, after a last checkpoint where supported', async () => {
    const { session, machine, events, suspensions, reported, heartbeats, pass } = await openScene();
    events.onOpen({ resumed: false });
    await events.onMessage({ ...run(1), through: ['owner'] });
    for (const seq of [2, 3]) await events.onMessage({ ...run(seq), through: [], checkpoint: { everySeconds } });
    machine.vitals = paused;
    await pass(5_100);
    expect([suspensions, released(reported)]).toEqual([[1, 2, 3], [1]]);
    expect(heartbeats.findLast(({ vitals }) => vitals !== undefined)?.vitals?.paused).toEqual({ until: null });
    session.checkpoint({ type: 'checkpoint', fence: fence(3), event: 'stored', checkpoint: { sha256: 'c'.repeat(64), size: 1 }, steps: 1 });
    await pass(100);
    // That checkpoint may be one from before the pause.
    expect(released(reported)).toEqual([1]);
    session.saved({ fence: fence(3), problem: undefined });
    await pass(35_000);
    expect(released(reported)).toEqual([1, 3]);
    await pass(LAST_CHECKPOINT_MS - 35_000);
    expect([released(reported), await running(session)]).toEqual([[1, 3, 2], 0]);
  });

  it('keeps an attempt whose result is being hashed and reports it as suspended, until the agent stops', async () => {
    const { session, machine, events, reported, hello, pass } = await openScene();
    events.onOpen({ resumed: false });
    for (const seq of [1, 2]) await events.onMessage(run(seq));
    session.vacated(fence(1));
    machine.vitals = paused;
    await pass(5_100);
    expect([released(reported), hello().vitals?.suspended]).toEqual([[2], [1]]);
    await session.handBack(undefined, { timeoutMs: 5_000 });
    await pass(100);
    expect(released(reported)).toEqual([2, 1]);
  });

  it('reports the pause at once, also while in use, and logs it', async () => {
    const { machine, events, heartbeats, logged, pass } = await openScene();
    machine.vitals = { ...UNKNOWN_VITALS, owner: 'present' };
    events.onOpen({ resumed: false });
    await pass(5_100);
    heartbeats.length = 0;
    machine.vitals = paused;
    await pass(5_100);
    expect(heartbeats.map(({ vitals }) => vitals?.paused)).toEqual([{ until: null }]);
    machine.vitals = { ...UNKNOWN_VITALS, owner: 'away' };
    await pass(5_100);
    expect(logged).toEqual([
      'this machine is in use: its user has priority over grid work',
      'paused by its owner: this machine accepts no work',
      'this machine is idle and works for the grid',
    ]);
  });

  it('accepts neither shards nor models until the owner resumes it', async () => {
    const { machine, events, began, reported, pass } = await openScene();
    const load: ToAgent = { type: 'loadModel', model: 'm', sha256: 'a'.repeat(64), plan: { kvCache: 'f16', isFixed: false } };
    machine.vitals = paused;
    await pass(5_100);
    await events.onMessage(run(1));
    await events.onMessage(load);
    expect([began, machine.unloads, reported.map((m) => m.type)]).toEqual([[], 1, ['attemptReleased', 'modelState']]);
    machine.vitals = UNKNOWN_VITALS;
    await pass(5_100);
    await events.onMessage(run(2));
    await events.onMessage(load);
    expect([began, machine.unloads, reported.length]).toEqual([[2], 1, 2]);
  });
});

describe('the heartbeats of a machine', () => {
  it('are rare while it is idle, and come each second while it works', async () => {
    const { events, heartbeats, pass } = await openScene();
    events.onOpen({ resumed: false });
    await pass(61_000);
    expect(heartbeats.length).toBeGreaterThan(3);
    expect(heartbeats.length).toBeLessThan(8);
    heartbeats.length = 0;
    await events.onMessage(run(1));
    await pass(10_000);
    expect(heartbeats.length).toBeGreaterThan(8);
  });

  it('continue while a large result is written to a slow disk', async () => {
    const slow = Promise.withResolvers<void>();
    const { session, events, heartbeats, reported, pass } = await openScene({
      disk: (journal) => ({ ...journal, add: async (...result) => slow.promise.then(() => journal.add(...result)) }),
    });
    events.onOpen({ resumed: false });
    for (const seq of [1, 2, 3]) await events.onMessage(run(seq));
    for (const seq of [1, 2]) session.finished({ vote: vote(seq) });
    await pass(10_000);
    expect(heartbeats.length).toBeGreaterThan(8);
    // The second one is no longer wanted.
    await events.onMessage(stop(2));
    slow.resolve();
    await expect.poll(() => reported.flatMap((m) => (m.type === 'vote' ? [m.fence.seq] : []))).toEqual([1]);
    await expect.poll(() => session.report(undefined, { timeoutMs: 5_000 })).toMatchObject({ running: 1, unsettledVotes: 1 });
  });

  it('continue while the folder of a stopped attempt is removed from a slow disk', async () => {
    const slow = Promise.withResolvers<void>();
    const { session, events, heartbeats, pass } = await openScene({ removed: slow.promise });
    events.onOpen({ resumed: false });
    for (const seq of [1, 2]) await events.onMessage(run(seq));
    await beatBeside(events.onMessage(stop(1)), { slow, heartbeats, pass });
    expect(await running(session)).toBe(1);
  });

  it('continue while acknowledged votes are removed from a slow disk', async () => {
    const slow = Promise.withResolvers<void>();
    const { session, events, heartbeats, reported, pass } = await openScene({
      disk: (journal) => ({ ...journal, acknowledge: async (one) => slow.promise.then(() => journal.acknowledge(one)) }),
    });
    events.onOpen({ resumed: false });
    for (const seq of [1, 2]) await events.onMessage(run(seq));
    session.finished({ vote: vote(1) });
    await expect.poll(() => reported.some(({ type }) => type === 'vote')).toBe(true);
    await beatBeside(events.onMessage({ type: 'votesAccepted', fences: [fence(1)] }), { slow, heartbeats, pass });
    await expect.poll(() => session.report(undefined, { timeoutMs: 5_000 })).toMatchObject({ running: 1, unsettledVotes: 0 });
  });

  it('omit telemetry that has not changed', async () => {
    const { events, heartbeats, pass } = await openScene();
    events.onOpen({ resumed: false });
    await pass(61_000);
    expect(heartbeats.length).toBeGreaterThan(3);
    expect(heartbeats.flatMap(({ vitals }) => vitals ?? [])).toEqual([UNKNOWN_VITALS]);
    heartbeats.length = 0;
    events.onOpen({ resumed: true });
    await pass(100);
    expect(heartbeats.map(({ vitals }) => vitals)).toEqual([UNKNOWN_VITALS]);
  });

  it('report at once that it runs on battery', async () => {
    const { machine, events, heartbeats, pass } = await openScene();
    events.onOpen({ resumed: false });
    await pass(5_000);
    heartbeats.length = 0;
    machine.vitals = { ...UNKNOWN_VITALS, power: 'battery' };
    await pass(5_050);
    expect(heartbeats.map(({ vitals }) => vitals?.power)).toEqual(['battery']);
  });

  it('report overheating at once, and other temperatures with the next heartbeat', async () => {
    const { machine, events, heartbeats, pass } = await openScene();
    machine.vitals = { ...UNKNOWN_VITALS, celsius: 80 };
    events.onOpen({ resumed: false });
    await pass(5_000);
    heartbeats.length = 0;
    for (const celsius of [90, 96, 97, 80]) {
      machine.vitals = { ...UNKNOWN_VITALS, celsius };
      await pass(1_500);
    }
    expect(heartbeats.map(({ vitals }) => vitals?.celsius)).toEqual([96]);
  });
});
