import { expect, it } from 'vitest';

import { deviceSummary } from '#actors/device/device-view.ts';
import { demandOf } from '#actors/placement/demand.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { statusOf } from '#contract/api/device-status.ts';
import { waitingShards } from '#coordinator/demand/waiting-work.ts';
import { refusedRequests } from '#tests/support/model-requests.ts';
import { type LanMachine, sleepingOffice } from '#tests/support/sleeping-office.ts';

const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];
const awake = (machines: LanMachine[]): number => machines.filter(({ isAsleep }) => !isAsleep).length;

/** The only awake machine is in use, so it sends packets and takes no work. */
async function scene() {
  const office = await sleepingOffice(1);
  type Options = Parameters<typeof office.addMachine>[0];
  const { store } = office;
  const addSender = async (options?: Options) => (await office.addMachine(options)).senses({ owner: 'present' });
  await addSender();
  async function sleep(...machines: LanMachine[]): Promise<void> {
    await office.pass(2 * SECOND);
    for (const machine of machines) machine.sleep();
    await office.pass(MINUTE);
  }
  async function asleep(count: number, options?: Options, vitals: Partial<Vitals> = {}): Promise<LanMachine[]> {
    const machines: LanMachine[] = [];
    while (machines.length < count) machines.push(await office.addMachine(options));
    for (const machine of machines) machine.senses(vitals);
    await sleep(...machines);
    return machines;
  }
  const statuses = async (machines: LanMachine[]) =>
    (await store.listDevices(machines.map(({ agent }) => agent.id))).map((row) => statusOf(deviceSummary(row)));
  async function why(job: string): Promise<string | undefined> {
    const [row, rules, rows] = await Promise.all([store.findJob(job), store.poolRules(), store.listDevices()]);
    const wait = { status: 'waiting', reason: 'owner', text: '…' } as const;
    return (row && (await office.demand.explain(wait, waitingShards(job, demandOf(row.spec, row.tenant), 1), rules, rows)))?.text;
  }
  return { ...office, waker: office.startWaker(), addSender, sleep, asleep, statuses, why };
}

it.each([1, 10])('wakes only as many machines as the work needs, also across a change of the coordinator: size %i', async (size) => {
  const office = await scene();
  const desks = await office.asleep(5 * size, { capabilities: { slots: 4, cores: 4 } }, { limits: [{ cores: 2 }] });
  expect(new Set(await office.statuses(desks))).toEqual(new Set(['asleep']));
  const job = await office.submit(6 * size, MINUTE);
  await office.pass(12 * SECOND);
  expect(await office.why(job)).toBe('machines are being woken');
  void office.waker.shutdown();
  for (const isLeader of [false, true]) office.startWaker(() => isLeader);
  await office.finish(job, 5 * SECOND);
  expect([awake(desks), desks.reduce((sum, { packets }) => sum + packets, 0)]).toEqual([3 * size, 3 * size]);
  await office.sleep(...desks);
  expect(new Set(await office.statuses(desks))).toEqual(new Set(['asleep']));
});

it.each<[string, Partial<Vitals>]>([
  ['not on mains power', { power: 'battery' }],
  ['not on mains power', { power: 'unknown' }],
  ['turned off', { limits: [{ wake: 'off' }] }],
  ['paused', { paused: { until: null } }],
])('sends no packet, and tells the job why: %s', async (words, vitals) => {
  const office = await scene();
  const [desk] = await office.asleep(1, {}, vitals);
  const job = await office.submit(1, MINUTE);
  await office.pass(MINUTE);
  expect([desk?.packets, await office.why(job)]).toEqual([0, expect.stringContaining(words)]);
});

it('obeys a pool that changes while its machines sleep, and reads the hours on each machine’s clock', async () => {
  const office = await scene();
  const [london, tokyo] = [await office.asleep(1, {}, { limits: [{ wake: 'on' }] }), await office.asleep(1, { timeZone: 'Asia/Tokyo' })];
  await office.store.changePool('office', { limits: { wake: null } });
  await office.submit(2, HOUR);
  await office.pass(MINUTE);
  expect([awake(london), awake(tokyo)]).toEqual([0, 0]);
  const hour = new Date(office.host.clock.wall()).getUTCHours() + 9;
  await office.store.changePool('office', { limits: { wake: 'on', hours: `${hour % 24}:00-${(hour + 2) % 24}:00` } });
  await office.pass(MINUTE);
  expect([awake(london), awake(tokyo)]).toEqual([0, 1]);
});

it.each([
  { router: 'b', capabilities: { site: 'north' } },
  { router: 'c', capabilities: { site: 'south' } },
])('tells two sites with the same range apart: %j', async (site) => {
  const office = await scene();
  await office.addSender({ router: 'c', capabilities: { site: 'north' } });
  const desks = await office.asleep(1, site);
  const job = await office.submit(2, HOUR);
  await office.pass(MINUTE);
  expect(await office.why(job)).toContain('no agent is awake in the subnet');
  await office.addSender(site);
  await office.pass(MINUTE);
  expect(desks).toMatchObject([{ isAsleep: false, packets: 1 }]);
});

it('names a machine that does not wake, and wakes another', async () => {
  const office = await scene();
  const [deaf, others] = [await office.asleep(1), await office.asleep(2)];
  for (const desk of deaf) desk.isDeaf = true;
  await office.finish(await office.submit(1, MINUTE), 5 * SECOND);
  expect([await office.statuses(deaf), deaf[0]?.packets, awake(others)]).toEqual([['does not wake'], 3, 1]);
  deaf[0]?.wake();
  await office.pass(MINUTE);
  await office.sleep(...deaf);
  expect(await office.statuses(deaf)).toEqual(['asleep']);
});

it('does not take a machine for asleep that was lost at work, or whose agent was stopped', async () => {
  const office = await scene();
  const lost = await office.addMachine();
  await office.submit(1, HOUR);
  await office.pass(5 * SECOND);
  const stopped = await office.addMachine();
  void stopped.agent.system?.shutdown();
  await office.sleep(lost);
  expect([await office.statuses([lost, stopped]), lost.packets, stopped.packets]).toEqual([['absent', 'absent'], 0, 0]);
});

it('wakes a machine that holds suspended work, but not just after its user has chosen Sleep', async () => {
  const office = await scene();
  const desk = await office.addMachine();
  const job = await office.submit(1, 12 * MINUTE);
  await office.pass(10 * MINUTE);
  desk.senses({ owner: 'present' });
  await office.sleep(desk);
  await office.addMachine();
  desk.senses({});
  await office.pass(3 * MINUTE);
  expect(desk.packets).toBe(0);
  await office.finish(job, 10 * SECOND);
  expect(desk.agent.programs.map(({ state }) => state)).toEqual(['finished']);
});

it('wakes nothing for work that the awake machines finish first, or that a sleeping one cannot run', async () => {
  const office = await scene();
  const desks = await office.asleep(2);
  await office.addMachine();
  await office.submit(30, SECOND);
  await office.submit(1, SECOND, { constraints: { os: ['win32'] } });
  await office.pass(MINUTE);
  expect(awake(desks)).toBe(0);
});

it('does not wake the whole office for work that woken machines do not take', async () => {
  const office = await scene();
  const desks = await office.asleep(12);
  for (const desk of desks) desk.senses({ diskFreeBytes: 0 });
  await office.submit(1, HOUR);
  await office.pass(30 * MINUTE);
  expect(awake(desks)).toBe(3);
});

it('wakes one machine that can hold the model for its refused requests, and none for another tenant', async () => {
  const office = await scene();
  const small = await office.asleep(1, { capabilities: { kinds: ['inference'], memoryBytes: 2 ** 31 } });
  const large = await office.asleep(3, { capabilities: { kinds: ['inference'] } });
  const ask = await refusedRequests(office, office.demand);
  expect(await ask('sales')).not.toContain('asleep');
  await office.pass(40 * SECOND);
  expect(awake(large)).toBe(0);
  expect(await ask()).toContain('machines that can run it are asleep');
  await office.pass(10 * SECOND);
  expect(await ask()).toContain('machines are being woken');
  await office.pass(5 * MINUTE);
  expect([awake(small), awake(large)]).toEqual([0, 1]);
});
