import { expect, it } from 'vitest';

import { stopTime, watchEnding } from '#agent/control/ending.ts';
import { allocatedBytes, allocatedCores, isAllocatedNoGpu } from '#agent/telemetry/allocation.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { officeGrid, type OfficeGrid } from '#tests/support/office-grid.ts';
import { receiptsOf } from '#tests/support/receipts-of.ts';

const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];
const SLURM = { isServer: true, temporary: 'slurm' };

const reasons = async ({ jobService }: OfficeGrid, job: string) =>
  (await jobService.why(job, null, null)).reasons.map(({ reason }) => reason);

async function allocation(office: OfficeGrid, ms: number) {
  const agent = await office.add(SLURM);
  agent.senses({ owner: 'unwatched', endsAt: office.host.clock.wall() + ms });
  await office.pass(2 * MINUTE);
  return agent;
}

it('the temporary devices of one source have one vote, which stays valid after they have retired', async () => {
  const office = await officeGrid(1, 10 * SECOND);
  const first = [await office.add(SLURM), await office.add(SLURM)];
  const job = await office.submit(4, SECOND, { quorum: 2 });
  await office.pass(MINUTE);
  for (const agent of first) agent.crash(false);
  const later = await office.add(SLURM);
  await office.pass(9 * MINUTE);
  expect(await office.store.listDevices()).toHaveLength(3);
  await office.pass(3 * MINUTE);
  expect(await office.store.listDevices()).toHaveLength(1);
  expect([later.programs.length, await reasons(office, job)]).toEqual([0, ['sameSource']]);

  await office.add({ ...SLURM, temporary: 'kubernetes' });
  await office.finish(job, 10 * SECOND);
  const receipts = await receiptsOf(office.jobService, job);
  expect(receipts.map((one) => verifyReceipt(one, { sha256, verify, gridKey: office.key.publicKey }).ok)).toEqual([true, true, true, true]);
  expect(await office.store.attemptsOf(job, null)).toHaveLength(8);
});

it('an agent gets no shard that would outlast it, but shorter work', async () => {
  const office = await officeGrid(1, MINUTE);
  const agent = await allocation(office, 2.5 * HOUR);
  const job = await office.submit(5, HOUR);
  await office.pass(2.1 * HOUR);
  expect([agent.programs.map(({ state }) => state), await reasons(office, job)]).toEqual([['finished', 'finished'], ['lifetime']]);
  expect(await office.finish(await office.submit(1, MINUTE), MINUTE)).toBeLessThan(2 * MINUTE);
});

it('an agent is idle only if no work has finished either, and stops before its lifetime is over', async () => {
  const [host, ends] = [virtualHost(1), [] as string[]];
  const idle = watchEnding({ idleMs: MINUTE, end: (why) => ends.push(why) }, host.clock);
  const busy = watchEnding({ at: stopTime(host.clock.wall(), HOUR), end: (why) => ends.push(why) }, host.clock);
  for (let minute = 0; minute < 59; minute++, await host.advance(MINUTE)) {
    idle(minute < 30, Math.max(29, minute));
    busy(true, 0);
  }
  expect(ends).toEqual([]);
  idle(false, 58);
  busy(true, 0);
  expect(ends).toEqual(['it has had no work for 60 s', 'its lifetime is over']);
});

it('an agent offers only what Slurm has allocated', () => {
  const job = { SLURM_JOB_ID: '7', SLURM_CPUS_ON_NODE: '1' };
  expect(allocatedCores({}, (file) => (file.includes('quota') ? '150000\n' : '100000\n'))).toBe(1);
  expect([allocatedCores(job), allocatedBytes({ ...job, SLURM_MEM_PER_NODE: '0' })]).toEqual([1, Infinity]);
  expect(allocatedBytes({ SLURM_CPUS_ON_NODE: '4', SLURM_MEM_PER_CPU: '512' })).toBe(2 ** 31);
  expect([{}, job, { ...job, SLURM_JOB_GPUS: '0' }].map((one) => isAllocatedNoGpu(one))).toEqual([false, true, false]);
});
