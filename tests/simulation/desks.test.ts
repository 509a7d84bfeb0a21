import { describe, expect, it } from 'vitest';

import { GAVE_WAY } from '#store/history.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { officeGrid, type OfficeGrid } from '#tests/support/office-grid.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';

const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];
const PRESENT = { owner: 'present' } as const;
const AWAY = { owner: 'away' } as const;
const WRONG = new TextEncoder().encode('wrong');

const states = (...agents: SimulatedAgent[]) => agents.map(({ programs }) => programs.map(({ state }) => state).join());
const reasons = async ({ store }: OfficeGrid, job: string) => (await store.attemptsOf(job, null)).map(({ reason }) => reason);

/** One desk, whose user returns after `ranMs` of a shard of 20 hours. */
async function interrupted(ranMs: number, changes = {}, machine = {}) {
  const office = await officeGrid(1, HOUR);
  const desk = await office.add(machine);
  const job = await office.submit(1, 20 * HOUR, changes);
  await office.pass(ranMs);
  desk.senses(PRESENT);
  return { office, desk, job };
}

describe('a suspended attempt', () => {
  it('stays through a working day and outside the hours, and that time counts against no limit', async () => {
    const { office, desk, job } = await interrupted(10 * HOUR);
    await office.pass(9 * HOUR);
    desk.senses({ ...PRESENT, outsideHours: true, paused: { until: office.host.clock.wall() + 60 * HOUR } });
    await office.pass(60 * HOUR);
    desk.senses(AWAY);
    await office.finish(job, HOUR);
    const attempts = await office.store.attemptsOf(job, null);
    expect(attempts.map(({ state, suspendedMs = 0 }) => [state, Math.round(suspendedMs / HOUR)])).toEqual([['voted', 69]]);
  });

  it.each([
    ['needed the memory', 2 ** 26, {}],
    ['paused by its owner', undefined, { paused: { until: null } }],
    ['limits the memory', undefined, { limits: [{ suspendedMemoryMiB: 0 }] }],
    ['limits the memory', undefined, { limits: [{ suspendedMemoryMiB: 63 }] }],
  ])('is released without a failure: %s', async (words, freeBytes, vitals) => {
    const { office, desk, job } = await interrupted(HOUR);
    desk.memoryFreeBytes = freeBytes;
    desk.senses({ ...PRESENT, ...vitals });
    await office.pass(SECOND);
    expect(await office.store.attemptsOf(job, null)).toMatchObject([{ state: 'released', reason: expect.stringContaining(words) }]);
  });

  it('is released by the coordinator if its suspensions never end', async () => {
    const { office, desk, job } = await interrupted(SECOND);
    for (const vitals of [PRESENT, AWAY, PRESENT]) {
      desk.senses(vitals);
      await office.pass(vitals === AWAY ? SECOND : 96 * HOUR);
    }
    expect([await reasons(office, job), states(desk)]).toEqual([['it was suspended for too long'], ['stopped']]);
  });

  it.each([undefined, 7_200])('delays an update until it has finished, or for the grace period %s', async (graceSeconds) => {
    const { office, desk, job } = await interrupted(19 * HOUR, {}, { capabilities: { installation: { release: 'b'.repeat(64) } } });
    const ask = async <T>(asked: Promise<T>): Promise<T> => (await Promise.all([asked, office.pass(1)]))[0];
    const within = { timeoutMs: SECOND };
    const session = (await ask(office.refs.devices.find(desk.id, within))) ?? expect.unreachable();
    const progress = async () => (await ask(session.summary(undefined, within))).update;
    const body = { sha256: 'a'.repeat(64), size: 1, bytes: new Uint8Array(1) };
    await ask(session.update({ id: 'u', package: body, connectSeconds: 1, graceSeconds }, within));
    await office.pass(graceSeconds === undefined ? 30 * HOUR : 2 * HOUR - SECOND);
    expect(await progress()).toMatchObject({ state: 'draining', reason: 'waiting for 1 shard (1 suspended)' });
    desk.senses(AWAY);
    await office.pass(graceSeconds === undefined ? 2 * HOUR : 2 * SECOND);
    expect(await progress()).toMatchObject({ state: 'restarting' });
    expect(await office.store.attemptsOf(job, null)).toMatchObject([{ state: graceSeconds === undefined ? 'voted' : 'released' }]);
  });

  it.each([{ copies: false }, { maxParallel: 1 }])('moves once a restart is likely to be sooner, with %j', async (limit) => {
    const { office, desk } = await interrupted(20 * MINUTE, limit);
    const server = await office.add({ isServer: true });
    await office.pass(15 * MINUTE);
    expect(states(desk, server)).toEqual(['suspended', '']);
    await office.pass(15 * MINUTE);
    expect(states(desk, server)).toEqual(['stopped', 'running']);
  });

  it('leaves its tenant’s quota, so that it gets a copy and keeps its progress', async () => {
    const { office, desk } = await interrupted(20 * MINUTE);
    await office.store.setTenantPolicy('default', { ...DEFAULT_POLICY, maxRunning: 1 }, 0);
    const server = await office.add({ isServer: true });
    await office.pass(15 * MINUTE);
    expect(states(desk, server)).toEqual(['suspended', 'running']);
  });

  it('does not hold a short job all day while a less urgent one has every other machine', async () => {
    const office = await officeGrid(1, HOUR);
    const desk = await office.add();
    const job = await office.submit(1, 2 * MINUTE, { priority: 1 });
    await office.pass(MINUTE);
    await office.add();
    await office.submit(200, 5 * MINUTE);
    desk.senses(PRESENT);
    expect(await office.finish(job, MINUTE)).toBeLessThan(25 * MINUTE);
  });

  it('gets one free retry if it fails afterwards', async () => {
    const office = await officeGrid(1);
    const desk = await office.add({ answer: () => ({ fails: 'timed out' }) });
    const job = await office.submit(1, 15 * SECOND);
    for (const attempts of [1, 2]) {
      while (desk.programs.length < attempts) await office.pass(SECOND);
      desk.senses(PRESENT);
      await office.pass(35 * SECOND);
      desk.senses(AWAY);
    }
    await office.finish(job, SECOND);
    expect(await office.store.attemptsOf(job, null)).toMatchObject([
      { state: 'released' },
      { state: 'failed', reason: expect.stringContaining('suspended for 35 s') },
    ]);
  });
});

describe('a copy', () => {
  it('starts on a spare machine, and the first result ends the other attempt', async () => {
    const { office, desk, job } = await interrupted(HOUR);
    const server = await office.add({ isServer: true });
    await office.pass(10 * SECOND);
    expect(states(desk, server)).toEqual(['suspended', 'running']);
    await office.finish(job, HOUR);
    expect(states(desk, server)).toEqual(['stopped', 'finished']);
  });

  it('gives way at once to work that has no attempt, and only as far as that needs', async () => {
    const office = await officeGrid(1, HOUR);
    const capabilities = { slots: 4 };
    const desk = await office.add({ capabilities });
    const job = await office.submit(4, 20 * HOUR);
    await office.pass(HOUR);
    desk.senses(PRESENT);
    const server = await office.add({ isServer: true, capabilities });
    await office.pass(MINUTE);
    const other = await office.submit(1, MINUTE, { priority: -1, resources: { cores: 2 } });
    await office.pass(SECOND);
    expect(server.programs.at(-1)?.command.job).toBe(other);
    expect((await reasons(office, job)).filter((reason) => reason === GAVE_WAY)).toHaveLength(2);
  });

  it('does not fail its shard, and is not repeated after a failure', async () => {
    const { office, desk, job } = await interrupted(20 * MINUTE);
    const broken = await office.add({ slowness: 0.02, answer: () => ({ fails: 'no such program' }) });
    await office.pass(30 * MINUTE);
    desk.senses(AWAY);
    await office.finish(job, HOUR);
    expect([(await office.store.findJob(job))?.state, broken.programs.length]).toEqual(['done', 1]);
  });

  it('on a machine of unknown speed gives way before its original', async () => {
    const { office, desk } = await interrupted(30 * MINUTE);
    const slow = await office.add({ slowness: 10 });
    await office.pass(35 * MINUTE);
    desk.senses(AWAY);
    await office.submit(1, HOUR);
    await office.pass(5 * SECOND);
    expect(states(desk, slow)).toEqual(['running', 'stopped,running']);
  });

  it('of an overdue shard of a verified job goes only to a trusted device', async () => {
    const office = await officeGrid(1, HOUR);
    for (let n = 0; n < 6; n++) await office.add();
    const job = await office.submit(3, (shard) => (shard === 0 ? 5 * HOUR : MINUTE), { quorum: 2 });
    await office.pass(HOUR);
    expect(await office.store.attemptsOf(job, 0)).toHaveLength(2);
    const trusted = await office.add({ trusted: true });
    await office.pass(10 * MINUTE);
    expect(states(trusted)).toEqual(['running']);
  });

  it('finishes the shard of a slow machine', async () => {
    const office = await officeGrid(1);
    for (const slowness of [1, 20]) await office.add({ slowness });
    expect(await office.finish(await office.submit(12, 15 * SECOND), SECOND)).toBeLessThan(185 * SECOND);
  });

  it('never replaces the attempt of a shard that is simply long', async () => {
    const office = await officeGrid(1, HOUR);
    for (let n = 0; n < 4; n++) await office.add({ isServer: true });
    const job = await office.submit(8, (shard) => (shard === 0 ? 5 * HOUR : MINUTE));
    await office.finish(job, HOUR);
    expect((await office.store.attemptsOf(job, 0)).map(({ state }) => state)).toEqual(['voted', 'released']);
  });

  it('is not given to a machine that makes the others look slow by answering at once', async () => {
    const office = await officeGrid(1, HOUR);
    const liar = await office.add({ slowness: 0, answer: () => WRONG });
    for (let n = 0; n < 3; n++) await office.add();
    await office.finish(await office.submit(4, HOUR), HOUR);
    expect(liar.programs).toHaveLength(1);
  });

  it('and its original cast one vote, so that two liars gain no quorum from a suspension', async () => {
    const office = await officeGrid(1, HOUR);
    const [liar] = [await office.add({ slowness: 0.1, answer: () => WRONG }), await office.add()];
    const job = await office.submit(1, HOUR, { quorum: 2 });
    await office.pass(MINUTE);
    liar.senses(PRESENT);
    const accomplice = await office.add({ slowness: 0, answer: () => WRONG });
    await office.pass(10 * MINUTE);
    liar.senses(AWAY);
    await office.pass(10 * MINUTE);
    expect(states(liar, accomplice)).toEqual(['stopped', 'finished']);
    expect(await office.store.shardsOf(job, null)).toMatchObject([{ state: 'voting', wanted: 0 }]);
  });
});

describe('an agent that returns after silence', () => {
  it('has its attempt adopted, and runs no more than the job allows', async () => {
    const office = await officeGrid(1);
    const desk = await office.add({ capabilities: { slots: 8 } });
    const job = await office.submit(2, MINUTE, { maxParallel: 1 });
    for (const seconds of [10, 3, 10, 40]) {
      await office.pass(8 * SECOND);
      desk.sleep();
      await office.pass(seconds * SECOND);
      desk.wake();
    }
    await office.pass(8 * SECOND);
    expect(states(desk)).toEqual(['running']);
    await office.finish(job, SECOND);
    expect(await reasons(office, job)).toEqual([null, null]);
  });

  it('keeps what it has computed without a connection', async () => {
    const office = await officeGrid(1);
    const desk = await office.add();
    await office.submit(1, 2 * MINUTE);
    await office.pass(20 * SECOND);
    const other = await office.add();
    office.network.block(desk.id, 'grid');
    await office.pass(MINUTE);
    office.network.unblockAll();
    await office.pass(10 * SECOND);
    expect(states(desk, other)).toEqual(['running', 'stopped']);
  });

  it.each([
    [10, ['running', 'stopped']],
    [50, ['stopped', 'running']],
    [70, ['stopped', 'finished']],
  ])('after %i s continues only if it is ahead of its replacement', async (seconds, expected) => {
    const office = await officeGrid(1);
    const desk = await office.add();
    await office.submit(1, MINUTE);
    await office.pass(20 * SECOND);
    const other = await office.add();
    desk.sleep();
    await office.pass(seconds * SECOND);
    desk.wake();
    await office.pass(5 * SECOND);
    expect(states(desk, other)).toEqual(expected);
  });
});

describe('placement', () => {
  it('prefers a server, and then a desk whose hours last', async () => {
    const office = await officeGrid(1, HOUR);
    const [server, desk, closing] = [await office.add({ isServer: true }), await office.add(), await office.add()];
    const at = office.host.clock.wall() + 70 * MINUTE;
    closing.senses({ ...AWAY, closes: { at, until: at + 12 * HOUR } });
    await office.pass(61 * MINUTE);
    for (const expected of ['', 'running']) {
      await office.submit(1, HOUR);
      await office.pass(SECOND);
      expect(states(server, desk, closing)).toEqual(['running', expected, '']);
    }
  });

  it('keeps the last shards from a slow machine, unless no other is left', async () => {
    const office = await officeGrid(1, MINUTE);
    const [fast, slow] = [await office.add(), await office.add({ slowness: 10 })];
    const job = await office.submit(37, MINUTE, { copies: false });
    await office.pass(32.5 * MINUTE);
    expect(states(slow)).toEqual(['finished,finished,finished']);
    expect((await office.jobService.why(job, null, null)).reasons.map(({ reason }) => reason)).toContain('slow');
    fast.senses(PRESENT);
    await office.pass(5 * SECOND);
    expect(slow.programs).toHaveLength(4);
  });
});
