import { describe, expect, it, vi } from 'vitest';

import { grownLimit, reservationFor } from '#actors/services/scheduling/memory.ts';
import { withChanges } from '#actors/job/retry/retry-spec.ts';
import { CROWDED, hasAutoMemory } from '#contract/agent/auto-memory.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { officeGrid } from '#tests/support/office-grid.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';

const MINUTE = 60_000;
const specOf = (fields = {}) => JobSpec.parse({ version: 1, name: 'memory', run: ['true'], shards: { count: 1 }, ...fields });
const limits = ({ programs }: SimulatedAgent) => programs.map(({ command }) => command.limits.memoryMiB);

/** Shards take a minute unless `ms` is given. */
async function gridOf(needMiB: (shard: number) => number) {
  const office = await officeGrid(1, 20_000);
  return {
    ...office,
    machine: (gib: number, slots = 1, more = {}) =>
      office.add({
        capabilities: { kinds: ['process'], slots, memoryBytes: gib * 2 ** 30, ...more },
        memoryMiB: ({ shard }) => needMiB(shard),
      }),
    run: (count: number, fields = {}, ms: Parameters<typeof office.submit>[1] = MINUTE) =>
      office.submit(count, ms, specOf({ shards: { count }, ...fields })),
    async outcome(job: string) {
      const minutes = Math.round((await office.finish(job, MINUTE)) / MINUTE);
      const reasons = (await office.store.attemptsOf(job, null)).flatMap(({ reason }) => reason ?? []);
      const ledgers = await office.refs.placement.ledgers(undefined, { timeoutMs: 1_000 });
      expect(ledgers.filter(({ memoryClaimedBytes }) => memoryClaimedBytes !== 0)).toEqual([]);
      return { ...(await office.store.findJob(job)), minutes, reasons };
    },
  };
}

describe('a job without a given memory limit', () => {
  it('loses its mark with a given limit', () => {
    const given = { limits: { memoryMiB: 2048 } };
    const specs = [withChanges(specOf(), {}), specOf(given), withChanges(specOf(), given), specOf({ resources: { memoryMiB: 4096 } })];
    expect(specs.map(hasAutoMemory)).toEqual([true, false, false, false]);
  });

  it('bounds what one lying device can cause', () => {
    expect([reservationFor([1e12]), reservationFor([0])]).toEqual([2048, 1024]);
    expect([2559, 2560].map((honest) => grownLimit(specOf({ quorum: 2 }), 2048, [1e6, honest]))).toEqual([null, 2560]);
  });

  it.each([
    [3, {}],
    [9, { limits: { memoryMiB: 2048 } }],
  ])('runs 36 tiny shards on 16 cores and 8 GiB in %i rounds, with the job %j', async (minutes, fields) => {
    const grid = await gridOf(() => 10);
    const machine = await grid.machine(8, 16);
    expect(await grid.outcome(await grid.run(36, fields))).toMatchObject({ state: 'done', minutes, reasons: [] });
    expect(new Set(limits(machine))).toEqual(new Set([2048]));
  });

  it('repeats a shard with more among queued ones, and returns all reservations', async () => {
    const grid = await gridOf((shard) => (shard === 20 ? 5000 : 10));
    const machine = await grid.machine(12, 2);
    const text = expect.stringContaining('a shard needed more than 2 GiB of memory and started again with up to 8 GiB');
    expect(await grid.outcome(await grid.run(60, {}, 100))).toMatchObject({ state: 'done', warnings: [{ text }] });
    expect(limits(machine).filter((mib) => mib !== 2048)).toEqual([4096, 8192]);
  });

  it('does not let smaller shards starve a grown one', async () => {
    const grid = await gridOf((shard) => (shard === 0 ? 3000 : 2000));
    const machine = await grid.machine(6, 3);
    await grid.outcome(await grid.run(12, {}, (shard) => MINUTE + 7_000 * shard));
    expect(limits(machine).indexOf(4096)).toBeOneOf([3, 4]);
  });

  it('fails a shard that exceeds what the machine may give', async () => {
    const grid = await gridOf(() => 9000);
    const machine = await grid.machine(16);
    machine.senses({ limits: [{ memoryMiB: 6144 }] });
    const { state, reasons } = await grid.outcome(await grid.run(1));
    expect([state, limits(machine), reasons.at(-1)]).toEqual(['failed', [2048, 4096, 6144], expect.stringContaining('more than 6 GiB')]);
  });

  it.each(['returns', 'is gone'])('keeps a grown shard for a large desk that is in use and %s', async (fate) => {
    const grid = await gridOf(() => 3000);
    const [small, large] = [await grid.machine(2), await grid.machine(16)];
    large.senses({ owner: 'present' });
    await grid.pass(1_000);
    const job = await grid.run(1);
    await grid.pass(6 * MINUTE);
    if (fate === 'returns') large.senses({ owner: 'away' });
    else large.crash(false);
    const failed = { state: 'failed', reason: expect.stringContaining('no connected machine') };
    expect([await grid.outcome(job), limits(small)]).toMatchObject([fate === 'returns' ? { state: 'done' } : failed, [2048]]);
  });

  it('lowers a grown limit to what the remaining machine offers, without a lease and after a restart of the job', async () => {
    const grid = await gridOf(() => 2500);
    const small = await grid.machine(3);
    const large = await grid.machine(16);
    large.senses({ owner: 'present' });
    await grid.pass(1_000);
    const job = await grid.run(1);
    await grid.pass(MINUTE);
    vi.spyOn(grid.store, 'grownShards').mockImplementationOnce(() => expect.fail('this crashes the job'));
    large.crash(false);
    await expect(grid.pass(6 * MINUTE)).rejects.toThrow('this crashes the job');
    expect(await grid.store.attemptsOf(job, null)).toMatchObject([{ state: 'released' }, { state: 'voted' }]);
    expect(limits(small)).toEqual([2048, 2918]);
  });

  it('gives a copy the grown limit, on a machine that has it', async () => {
    const grid = await gridOf(() => 3000);
    const desk = await grid.machine(16);
    const job = await grid.run(1);
    await grid.pass(40_000);
    desk.senses({ owner: 'present' });
    const small = await grid.machine(3);
    await grid.pass(5 * MINUTE);
    const large = await grid.machine(16);
    expect([(await grid.outcome(job)).state, limits(small), limits(large)]).toEqual(['done', [], [4096]]);
  });

  it.each([1, 2])('takes a machine with %i slots from a spare copy for a grown shard', async (slots) => {
    const grid = await gridOf((shard) => (shard === 1 ? 3000 : 10));
    const desk = await grid.machine(2);
    await grid.run(1, {}, 300 * MINUTE);
    await grid.pass(60 * MINUTE);
    desk.senses({ owner: 'present' });
    const large = await grid.machine(5, slots);
    await grid.pass(20 * MINUTE);
    expect(limits(large)).toEqual([2048]);
    await grid.machine(2);
    const job = await grid.run(2, { maxParallel: 1 });
    await grid.pass(3 * MINUTE);
    expect([(await grid.store.findJob(job))?.state, limits(large)]).toEqual(['done', expect.arrayContaining([4096])]);
  });

  it.each(['limit', 'real memory'])('releases shards once when they together reach the machine’s %s', async (bound) => {
    const grid = await gridOf((shard) => (shard < 2 ? 10 : bound === 'limit' ? 1500 : 900));
    const machine = await grid.machine(bound === 'limit' ? 16 : 4, 4);
    if (bound === 'limit') machine.senses({ limits: [{ memoryMiB: 4096 }] });
    await grid.pass(1_000);
    const job = await grid.run(6);
    await grid.pass(89_000);
    if (bound !== 'limit') machine.memoryFreeBytes = 2 ** 26;
    await grid.pass(2_000);
    machine.memoryFreeBytes = undefined;
    const { state, reasons } = await grid.outcome(job);
    expect([state, new Set(reasons)]).toEqual(['done', new Set([CROWDED])]);
    expect(reasons.length).toBeLessThanOrEqual(bound === 'limit' ? 2 : 4);
  });
});
