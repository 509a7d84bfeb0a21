import { describe, expect, it, vi } from 'vitest';

import { createDeviceService } from '#actors/device/device-service.ts';
import { lacksProgram } from '#actors/services/scheduling/job-rules.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { officeGrid, type OfficeMachine } from '#tests/support/office-grid.ts';
import type { SimulatedAgent } from '#tests/support/simulated-agent.ts';

const MINUTE = 60_000;
const EXIT = { fails: 'the program ended with exit code 1' };
const MISSING = {
  fails: 'the command "solver" was not found: it must be installed on the machine, in /usr/bin or /usr/local/bin',
  facts: { startError: 'ENOENT' },
};

const runs = (...agents: SimulatedAgent[]): number => agents.reduce((sum, { programs }) => sum + programs.length, 0);
const without = (...agents: SimulatedAgent[]) => ({ constraints: { excludeDevices: agents.map(({ id }) => id) } });

/** A shard takes ten seconds, and a hundredth of that on a broken machine. All times are virtual. */
async function gridOf() {
  const office = await officeGrid(1);
  const { store, refs, host } = office;
  const machine = (answer: OfficeMachine['answer'] = () => undefined, slowness = 1, slots = 1) =>
    office.add({ isServer: true, slowness, answer, capabilities: { kinds: ['process'], slots, cores: slots } });
  return {
    ...office,
    machine,
    devices: createDeviceService({ store, devices: refs.devices, placement: refs.placement, clock: host.clock }),
    broken: (failure = EXIT, slots = 1) => machine(() => failure, 0.01, slots),
    run: (count: number, fields = {}, ms = 10_000) =>
      office.submit(count, ms, JobSpec.parse({ version: 1, name: 'solve', run: ['solver'], shards: { count }, ...fields })),
    async outcome(job: string) {
      const ms = await office.finish(job, 1_000);
      const failed = (await store.shardsOf(job)).flatMap(({ index, state }) => (state === 'failed' ? index : []));
      const { state, warnings, reason } = (await store.findJob(job)) ?? {};
      return { state, warning: warnings?.map(({ text }) => text).join('\n'), reason, failed, ms };
    },
  };
}

describe('a machine that fails what others complete', () => {
  it.each([{}, { onFailure: 'stop' }, { maxFailures: 2 }, { quorum: 2 }])('is paused, and costs no shard or retry: %j', async (fields) => {
    const grid = await gridOf();
    const broken = await grid.broken(EXIT, 4);
    await grid.machine();
    await grid.machine();
    const job = await grid.run(20, fields);
    const { state, warning } = await grid.outcome(job);
    expect(state).toBe('done');
    expect(warning).toContain(`overruled failures on ${broken.id}, which was paused for this job: shards `);
    expect(runs(broken)).toBeLessThanOrEqual(8);
    expect(await grid.store.overruledFailures(0)).toMatchObject([{ device: broken.id, failures: runs(broken) }]);
    expect((await grid.store.shardsOf(job)).filter(({ failures }) => failures > 0)).toEqual([]);
    expect(await grid.store.reputations({ device: broken.id })).toEqual([]);
  });

  it('does not fail a job of one shard, although the other machine is busy', async () => {
    const grid = await gridOf();
    await grid.machine();
    await grid.run(1, {}, 50_000);
    const broken = await grid.broken();
    const warning = `overruled failures on ${broken.id}: shard 0 moved to other machines after this error: ${EXIT.fails}`;
    expect(await grid.outcome(await grid.run(1))).toMatchObject({ state: 'done', warning });
  });

  it('is not confirmed by other broken machines, and does not hide a bad input', async () => {
    const grid = await gridOf();
    for (let n = 0; n < 3; n++) await grid.broken();
    await grid.machine(({ shard }) => (shard === 5 ? EXIT : undefined));
    expect(await grid.outcome(await grid.run(20))).toMatchObject({ failed: [5] });
  });

  it('is noticed after five failures if it breaks during the job', async () => {
    const grid = await gridOf();
    await grid.machine(({ shard }) => (shard >= 4 ? EXIT : undefined), 0.1);
    await grid.machine();
    expect((await grid.outcome(await grid.run(20))).failed).toHaveLength(5);
  });

  it.each([2_000, 25_000])('is remembered when the job restarts after %i ms, and while the other machine is away', async (ms) => {
    const grid = await gridOf();
    await grid.broken();
    const healthy = await grid.machine();
    const job = await grid.run(10);
    await grid.pass(ms);
    healthy.crash(true);
    const restored = vi.spyOn(grid.store, 'faultEvidence');
    grid.refs.jobs.reload();
    await grid.pass(ms < 10_000 ? 15_000 : 11 * MINUTE);
    healthy.start();
    expect(await grid.outcome(job)).toMatchObject({ state: 'done', warning: expect.stringMatching(/^overruled failures on .*$/) });
    expect(restored).toHaveBeenCalledOnce();
  });

  it('is listed without the jobs of other tenants, and works again after a pardon', async () => {
    const grid = await gridOf();
    let failure: typeof EXIT | undefined = EXIT;
    const { id } = await grid.machine(() => failure, 0.01);
    await grid.machine();
    const job = await grid.run(50);
    await grid.pass(25_000);
    const faultsFor = async (tenant: string) => (await grid.devices.withFaults([await grid.devices.find(id)], tenant))[0]?.faults;
    expect(await faultsFor('default')).toMatchObject([{ job, pausedUntil: expect.any(Number) }]);
    expect(await faultsFor('other')).toMatchObject([{ job: null }]);
    failure = undefined;
    await grid.devices.pardon(id, (await grid.devices.trust(id)).pauses[0]?.app ?? '');
    expect((await grid.outcome(job)).ms).toBeLessThan(MINUTE);
    expect(await faultsFor('default')).toEqual([{ job, failures: expect.any(Number), lastAt: expect.any(Number) }]);
  });

  it('is not paused again for pardoned failures when the job restarts', async () => {
    const grid = await gridOf();
    const { id } = await grid.broken();
    await grid.machine();
    await grid.run(50);
    await grid.pass(25_000);
    const [{ app } = { app: '' }] = (await grid.devices.trust(id)).pauses;
    await grid.devices.drain(id, true);
    // After a restart, only the store knows of the pardon.
    await grid.store.pardon(id, app, grid.host.clock.wall());
    grid.refs.jobs.reload();
    await grid.pass(5_000);
    expect((await grid.devices.trust(id)).pauses).toEqual([]);
    await grid.devices.drain(id, false);
    await grid.pass(25_000);
    expect((await grid.devices.trust(id)).pauses, 'after a further failure').not.toEqual([]);
  });
});

describe('a missing program', () => {
  it('is not looked for on every machine if it is a file of the job', async () => {
    const grid = await gridOf();
    const agents: SimulatedAgent[] = [];
    for (let n = 0; n < 4; n++) agents.push(await grid.broken(MISSING));
    expect(await grid.outcome(await grid.run(1, { run: ['./solver'] }))).toMatchObject({ state: 'failed' });
    expect(runs(...agents)).toBe(2);
  });

  it('is not assumed for a script that may have had effects', () => {
    const job = { version: 1, name: 'post', run: 'curl host; typo', shards: { count: 1 }, maxFailures: 2 };
    const reported = { failure: { cause: 'exit', message: '', exitCode: 127 }, seconds: 1 } as const;
    expect([job, { ...job, secrets: ['KEY'] }].map((each) => lacksProgram(JobSpec.parse(each), reported))).toEqual([true, false]);
  });

  it('is looked for on every machine, however long the last one is busy', async () => {
    const grid = await gridOf();
    await grid.machine();
    await grid.run(1, {}, 2 * MINUTE);
    for (let n = 0; n < 4; n++) await grid.broken(MISSING);
    const job = await grid.run(1);
    await grid.pass(10_000);
    expect((await grid.store.findJob(job))?.warnings?.[0]?.text).toMatch(/^the job waits for another machine .* was not found/);
    expect(await grid.outcome(job)).toMatchObject({ state: 'done', warning: expect.not.stringContaining('waits') });
  });
});

describe('a job that fails everywhere', () => {
  it.each([
    { machines: 1, shards: 50, failure: EXIT, repeated: 0 },
    { machines: 5, shards: 1, failure: EXIT, repeated: 1 },
    { machines: 5, shards: 1, failure: MISSING, repeated: 4 },
    { machines: 5, shards: 100, failure: EXIT, repeated: 15 },
    { machines: 5, shards: 100, failure: MISSING, repeated: 5 },
  ])('repeats at most $repeated of $shards shards on $machines machines', async ({ machines, shards, failure, repeated }) => {
    const grid = await gridOf();
    const agents: SimulatedAgent[] = [];
    for (let n = 0; n < machines; n++) agents.push(await grid.broken(failure));
    const { failed, warning, reason, ms } = await grid.outcome(await grid.run(shards));
    expect([failed.length, warning]).toEqual([shards, undefined]);
    expect(reason).toContain(failure.fails);
    expect(runs(...agents)).toBeLessThanOrEqual(shards + repeated);
    expect(ms).toBeLessThan(2_000 + (200 * shards) / machines);
  });

  it.each(['stays busy', 'leaves'])('waits one minute in total for a machine that %s, and says so', async (what) => {
    const grid = await gridOf();
    const other = await grid.machine();
    const broken = await grid.broken();
    await grid.run(1, without(broken), 60 * MINUTE);
    const job = await grid.run(30);
    await grid.pass(5_000);
    if (what === 'leaves') other.crash(true);
    const { failed, warning, ms } = await grid.outcome(job);
    expect([failed.length, runs(broken), Math.round(ms / MINUTE)]).toEqual([30, 30, 1]);
    expect(warning).toMatch(/^no other machine was free to check/);
  });

  it.each([{ onFailure: 'stop' }, { maxFailures: 3 }, { quorum: 2 }])('does not wait with %j', async (fields) => {
    const grid = await gridOf();
    for (let n = 0; n < 3; n++) await grid.broken();
    const { state, ms } = await grid.outcome(await grid.run(4, fields));
    expect([state, ms < 10_000]).toEqual(['failed', true]);
  });
});

it.each([
  [30_000, 'done'],
  [80_000, 'failed'],
])('a job whose machines disagree waits a minute for a third: after %i ms it is %s', async (awayMs, state) => {
  const grid = await gridOf();
  await grid.machine();
  await grid.machine(() => Uint8Array.of(1));
  const third = await grid.machine();
  third.crash(true);
  await grid.pass(MINUTE);
  const job = await grid.run(1, { quorum: 2 });
  await grid.pass(awayMs);
  third.start();
  expect(await grid.outcome(job)).toMatchObject({ state });
});
