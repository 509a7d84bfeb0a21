import { type CpuInfo, cpus, loadavg } from 'node:os';

import type { StateFolder } from '#agent/state/state-folder.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';
import { IS_SYSTEM_PACKAGE } from '#runtime/programs/locations.js';

import type { GpuWatch } from './gpus/find-gpus.ts';
import { heatJudge } from './heat.ts';
import { cacheReading, inBackground } from './cached-reading.ts';
import { logFullDisk } from './log-full-disk.ts';
import { freeBytes, readFreeMemory } from './memory.ts';
import { isMetered } from './metered.ts';
import { watchOwner } from './owner.ts';
import { watchSessions } from './desktop-input.ts';
import { readVitals } from './vitals.ts';
import { openWindowsSensors } from './windows.ts';
import { writeProbe } from './write-probe.ts';
import { watchWindowsHost } from './wsl.ts';

const METERED_CACHE_MS = 20_000;
const USER_PRESENT_CACHE_MS = 3_000;

interface SensorOptions {
  readonly clock: Clock;
  readonly folder: StateFolder;
  /** The root of /sys; tests pass a fake tree. */
  readonly root: string | undefined;
  readonly gpus: GpuWatch;
  /** The agent does not watch for the machine's user. */
  readonly whileInUse: boolean;
  readonly isLocal?: boolean | undefined;
  readonly log: Log;
}

export interface Sensors {
  /** The machine's vitals, with those of the cache of environments. */
  read(environments: { vitals(): Pick<Vitals, 'environments'> }): Promise<Vitals>;
  /** The free memory is that of the last reading. */
  readonly readLoad: (when?: 'now') => { readonly load: number; readonly memoryFreeBytes: number };
  /** Whether the last reading found no active login session. */
  isUnattended(): boolean;
  stop(): void;
}

/** Windows has no load average. Returns a function that gives the number of cores that were busy since its last call. */
export function busyCoresMeter(read: () => readonly Pick<CpuInfo, 'times'>[] = cpus): () => number {
  let last = { busy: 0, idle: 0 };
  return () => {
    const cores = read();
    const before = last;
    last = cores.reduce((sum, { times }) => ({ busy: sum.busy + times.user + times.sys, idle: sum.idle + times.idle }), {
      busy: 0,
      idle: 0,
    });
    const busy = last.busy - before.busy;
    const idle = last.idle - before.idle;
    return busy > 0 && idle >= 0 ? Math.round((10 * cores.length * busy) / (busy + idle)) / 10 : 0;
  };
}

export function openSensors({ clock, folder, root, gpus, whileInUse, isLocal, log }: SensorOptions): Sensors {
  const { platform } = process;
  const windows = platform === 'win32' ? { ...openWindowsSensors(), ...(IS_SYSTEM_PACKAGE && watchSessions(clock)) } : undefined;
  const wsl = whileInUse ? undefined : watchWindowsHost(clock, root);
  const user = whileInUse ? undefined : watchOwner({ clock, platform, root, windows, wsl });
  const busyCores = platform === 'win32' ? busyCoresMeter() : undefined;
  const readMetered = async (): Promise<boolean> => wsl?.read()?.isMetered ?? isMetered(platform, root);
  const metered = inBackground(cacheReading(clock, readMetered, () => METERED_CACHE_MS));
  const judgeHeat = heatJudge(clock);
  const probeWriting = writeProbe(clock, folder);
  let memoryFreeBytes = 0;
  const readMachine = async (): Promise<Omit<Vitals, 'owner'>> => {
    if (platform === 'darwin') memoryFreeBytes = await readFreeMemory({ platform });
    const vitals = await readVitals({ folder: folder.work, platform, root: root ?? '/', judgeHeat, readGpus: () => gpus.read(), windows });
    return {
      ...vitals,
      ...(await probeWriting()),
      ...(isLocal === true && { worksOnBattery: true }),
      ...((await metered()) && { metered: true }),
    };
  };
  // On a Mac these readings start two programs, so they are also cached while it runs on battery.
  const readCached = cacheReading(clock, readMachine, ({ power }) => (platform === 'darwin' && power === 'battery' ? 5_000 : 0));
  const readWhilePresent = cacheReading(clock, readCached, () => USER_PRESENT_CACHE_MS);
  const logDiskState = logFullDisk(folder.root, log);
  return {
    async read(environments) {
      // `root` is not passed: the memory counters always come from the real machine, so the cgroup's files must too.
      if (platform !== 'darwin') memoryFreeBytes = await readFreeMemory({ platform });
      const owner = (await user?.read()) ?? 'unwatched';
      return logDiskState({ ...(await (owner === 'present' ? readWhilePresent() : readCached())), ...environments.vitals(), owner });
    },
    readLoad: (when) => ({ load: busyCores?.() ?? loadavg()[0] ?? 0, memoryFreeBytes: when === 'now' ? freeBytes() : memoryFreeBytes }),
    isUnattended: () => user?.isUnattended() === true,
    stop: () => wsl?.stop(),
  };
}
