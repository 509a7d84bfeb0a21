import { expect, it } from 'vitest';

import { reserveOf } from '#agent/bundle/disk-room.ts';
import { runInJob } from '#agent/sandbox/appcontainer/job-process.ts';
import { Preemption } from '#agent/link/preemption.ts';
import { heatJudge } from '#agent/telemetry/heat.ts';
import { readVitals } from '#agent/telemetry/vitals.ts';
import { AgentHello, Capabilities, FromAgent } from '#contract/agent/agent-link.ts';
import { isWantedBack, UNKNOWN_VITALS, Vitals } from '#contract/agent/vitals.ts';
import { WIN } from '#runtime/os/windows/declarations.ts';
import { loadWin32, type Win32 } from '#runtime/os/windows/win32.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { systemTree } from '#tests/support/system-tree.ts';

/** Statements of docs/start/your-machine.md. Change that page together with these tests. */

it('the vitals have no other facts about the user than the manual names', () => {
  const named =
    'power metered owner celsius measuredCelsius diskFreeBytes diskRoomBytes cannotWrite gpuUsedBytes gpuCelsius gpuWatts paused limits wake';
  const ofTheGrid =
    'worksOnBattery outsideHours closes suspended displaced upstreams lending environments updateWaits endsAt isDone gpuUnused savedStates';
  expect(new Set(Object.keys(Vitals.shape))).toEqual(new Set(`${named} ${ofTheGrid}`.split(' ')));
});

it('a suspended shard keeps its memory for a week, and no longer', async () => {
  const [host, releases] = [virtualHost(1), [] as string[]];
  new Preemption({
    now: () => host.clock.now(),
    after: (ms, run) => host.scheduler.after(ms, run),
    release: (reason) => releases.push(reason),
    suspend() {},
    resume() {},
    leavesCheckpoint: false,
  }).update('wanted');
  await host.advance(7 * 86_400_000 - 1);
  expect(releases).toEqual([]);
  await host.advance(1);
  expect(releases).toHaveLength(1);
});

it('the hello and the heartbeat have no other facts about the machine than the manual names', () => {
  const beat = FromAgent.options.find(({ shape }) => shape.type.safeParse('beat').success);
  const named = 'hostname site os arch systemVersion cpu cores memoryBytes gpus models cachedModels access load memoryFreeBytes';
  const ofTheAgent =
    'agentVersion slots kinds sequences features level sandbox ownSandbox withoutCommands downloadsModels installation checkOnly';
  const ofTheGrid = 'type capabilities vitals running held heldGpus heldMemory ranMs epochs generations stages scopes';
  const fields = Object.keys({ ...Capabilities.shape, ...AgentHello.shape, ...beat?.shape });
  expect(new Set(fields)).toEqual(new Set(`${named} ${ofTheAgent} ${ofTheGrid}`.split(' ')));
});

it('the caches leave 2 GiB free, or 2 % of a small disk', () => {
  expect([50, 100, 500].map((gib) => reserveOf({ total: gib * 2 ** 30, free: 0 }) / 2 ** 30)).toEqual([1, 2, 2]);
});

it('a pause stops a job that may run on battery', () => {
  const vitals: Vitals = { ...UNKNOWN_VITALS, power: 'battery' };
  expect([vitals, { ...vitals, paused: { until: null } }].map((one) => isWantedBack(one, ['battery', 'owner']))).toEqual([false, true]);
});

it.each([
  ['linux', 60],
  ['darwin', null],
  ['win32', null],
] as const)('the processor’s temperature on %s is %s', async (platform, celsius) => {
  const { root } = await systemTree({ 'sys/class/thermal/thermal_zone0/temp': '60000' });
  expect(await readVitals({ folder: root, root, platform, judgeHeat: heatJudge({ now: () => 0 }) })).toMatchObject({ celsius });
});

it('a job on Windows gets low priority, and no limit on its cores', () => {
  const [real, limits] = [loadWin32(), new Map<unknown, unknown>()];
  const call: Win32['call'] = (name, _job, kind, bytes) => Number(name === 'SetInformationJobObject' && limits.set(kind, bytes).size);
  const win32: Win32 = { ...real, call, open: (name) => (name === 'GetStdHandle' ? null : 1n) };
  // The double ends the run once the job exists.
  expect(() => runInJob(win32, { argv: [], cwd: '', environment: {}, memoryBytes: 1, processes: 1 }, [], () => {})).toThrow('GetStdHandle');
  const LimitFlags = expect.toSatisfy((flags: number) => (flags & WIN.JOB_OBJECT_LIMIT_PRIORITY_CLASS) !== 0);
  expect(real.koffi.decode(limits.get(WIN.JobObjectExtendedLimitInformation), 'JOBOBJECT_EXTENDED_LIMIT_INFORMATION')).toMatchObject({
    BasicLimitInformation: { LimitFlags, PriorityClass: WIN.BELOW_NORMAL_PRIORITY_CLASS, Affinity: 0 },
  });
});
