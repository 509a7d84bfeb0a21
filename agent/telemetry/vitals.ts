import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';

import type { Vitals } from '#contract/agent/vitals.ts';
import { diskOf } from '#runtime/os/disk-space.ts';

import type { GpuReading } from './gpus/found-gpu.ts';
import { type JudgeHeat, readZones } from './heat.ts';
import { run } from './run.ts';
import type { WindowsSensors } from './windows.ts';

export interface VitalsOptions {
  /** Where attempts write. */
  readonly folder: string;
  readonly platform: NodeJS.Platform;
  /** The root of /sys; tests pass a fake tree. */
  readonly root?: string;
  readonly judgeHeat: JudgeHeat;
  /** Reads each GPU that the agent has advertised. */
  readonly readGpus?: () => Promise<readonly GpuReading[]>;
  /** The source of readings on Windows. */
  readonly windows?: WindowsSensors | undefined;
}

/** Reads all telemetry except the user's presence. Unreadable values are reported as unknown; it never throws. */
export async function readVitals(options: VitalsOptions): Promise<Omit<Vitals, 'owner'>> {
  const { folder, platform, root = '/', judgeHeat, readGpus, windows } = options;
  const [power, sensors, disk, gpus = []] = await Promise.all([
    windows?.power() ?? readPower(platform, root).catch(() => 'unknown' as const),
    platform === 'linux' ? readZones(root) : [],
    diskOf(folder).catch(() => null),
    readGpus?.(),
  ]);
  return {
    power,
    ...judgeHeat([...sensors, ...gpus.flatMap(({ celsius }) => (celsius === null ? [] : { celsius }))]),
    diskFreeBytes: disk?.free ?? null,
    gpuUsedBytes: gpus.map((gpu) => gpu.usedBytes),
    ...(gpus.length === 0 ? {} : { gpuCelsius: gpus.map((gpu) => gpu.celsius) }),
    ...(gpus.some((gpu) => gpu.watts !== undefined) && { gpuWatts: gpus.map((gpu) => gpu.watts ?? null) }),
  };
}

export async function readPower(platform: NodeJS.Platform, root: string): Promise<Vitals['power']> {
  if (platform === 'linux') return linuxPower(root);
  if (platform === 'darwin') return macPower(await run('pmset', ['-g', 'batt']));
  return 'unknown';
}

/** `Now drawing from 'AC Power'`. */
export function macPower(text: string): Vitals['power'] {
  if (text.includes("'AC Power'")) return 'mains';
  return text.includes("'Battery Power'") ? 'battery' : 'unknown';
}

/** An online supply means mains power. Otherwise any system battery means battery power, whatever its charge. */
async function linuxPower(root: string): Promise<Vitals['power']> {
  const folder = path.join(root, 'sys/class/power_supply');
  const supplies = await readdir(folder).catch((error: unknown) => {
    // A kernel without power supplies (servers, virtual machines) has no battery, provided that /sys itself exists.
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return readdir(path.join(root, 'sys/class')).then(() => []);
    throw error;
  });
  const read = async (supply: string, name: string): Promise<string> => (await readFile(path.join(folder, supply, name), 'utf8')).trim();
  let battery = false;
  let offLine = false;
  for (const supply of supplies) {
    const type = await read(supply, 'type');
    if (type === 'Battery') {
      // The battery of a mouse does not power the machine.
      if ((await read(supply, 'scope').catch(() => 'System')) === 'Device') continue;
      battery = true;
      if ((await read(supply, 'status').catch(() => '')) === 'Discharging') return 'battery';
    } else if ((await read(supply, 'online').catch(() => '')) === '1') {
      return 'mains';
    } else {
      offLine = true;
    }
  }
  if (!battery) return 'mains';
  return offLine ? 'battery' : 'unknown';
}
