import { setTimeout as sleep } from 'node:timers/promises';

import { inhibitorsOf } from '#agent/control/inhibitors.ts';
import { watchGpus } from '#agent/telemetry/gpus/find-gpus.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { readZones } from '#agent/telemetry/heat.ts';
import { readSessions } from '#agent/telemetry/logind.ts';
import { readFreeMemory } from '#agent/telemetry/memory.ts';
import { isMetered } from '#agent/telemetry/metered.ts';
import { type OwnerOptions, watchOwner } from '#agent/telemetry/owner.ts';
import { askSessions } from '#agent/telemetry/desktop-input.ts';
import { readPower } from '#agent/telemetry/vitals.ts';
import { openWindowsSensors } from '#agent/telemetry/windows.ts';
import { isWsl, watchWindowsHost } from '#agent/telemetry/wsl.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { realHost } from '#runtime/host.ts';
import { IS_SYSTEM_PACKAGE } from '#runtime/programs/locations.js';

import { ok, REPORT, type Verdict, warn } from './finding.ts';

/** Checks the readings that decide whether a machine takes work. */

export type Sensors = Omit<OwnerOptions, 'clock'>;

export function sensorsOfMachine(root: string | undefined): Sensors {
  return { platform: process.platform, root, windows: process.platform === 'win32' ? openWindowsSensors() : undefined };
}

export async function checkPower({ platform, root = '/', windows }: Sensors): Promise<Verdict> {
  const power = windows?.power() ?? (await readPower(platform, root).catch(() => 'unknown'));
  if (power !== 'unknown')
    return ok(power === 'mains' ? 'on mains power' : 'on battery: jobs need `--power any`, except on the agent of `up --with-agent`');
  return warn('the power source is unknown, which counts as battery', 'give jobs `constraints: { power: any }`');
}

const IGNORE_USER = 'start the agent with --while-in-use to take work regardless';

export async function checkIdleDetection(sensors: Sensors): Promise<Verdict> {
  const { platform, root, ask } = sensors;
  const windows = sensors.windows && { ...sensors.windows, ...(IS_SYSTEM_PACKAGE && (await askSessions())) };
  const { clock } = realHost();
  const wsl = watchWindowsHost(clock, root);
  const owner = await watchOwner({ ...sensors, windows, wsl, clock }).read();
  wsl?.stop();
  if (wsl && owner === 'unknown')
    return warn('unknown, which counts as in use: PowerShell does not report from the session at the screen', 'see docs/operate/wsl.md');
  if (owner === 'unknown') {
    const idle = windows?.idleMs();
    const reason = typeof idle === 'object' ? idle.reason : `${platform === 'darwin' ? 'ioreg' : 'loginctl'} gave no reading`;
    return warn(`unknown, which counts as in use: ${reason}`, IGNORE_USER);
  }
  if (platform !== 'linux' || wsl)
    return ok(owner === 'unwatched' ? 'none on this system' : `the user is ${owner}, judged by the last input`);
  if (isWsl(root)) return warn('WSL finds no powershell.exe, so the agent works while the machine is in use', 'see docs/operate/wsl.md');
  if (owner === 'unwatched') return ok('none: this machine has no logind, so it always takes work');
  if ((await readSessions(root, ask))?.some(({ Desktop = '' }) => /KDE|plasma/i.test(Desktop))) {
    return warn('KDE reports a locked screen, but no idleness', 'turn on automatic screen locking in the settings of KDE');
  }
  return ok(`the user is ${owner}, according to logind`);
}

/** How long the self-test waits for a program that reports a reading, or that refuses an inhibitor. */
const SETTLE_MS = 2_000;

/** The agent's other readings, for comparison with the system's own tools. */
export async function readSensors(root: string | undefined, gpus: readonly FoundGpu[]): Promise<Verdict> {
  const { platform } = process;
  const watch = watchGpus(gpus, { clock: realHost().clock, root });
  if ((await watch.read()).some(({ usedBytes }) => usedBytes === null)) await sleep(SETTLE_MS);
  const readings = await watch.read().finally(() => watch.stop());
  const freeBytes = await readFreeMemory({ platform });
  const zones = platform === 'linux' ? await readZones(root ?? '/') : [];
  const detail = [
    `free memory ${freeBytes === 0 ? 'unknown' : sizeText(freeBytes)}`,
    zones.length === 0 ? 'no temperature sensor' : `${zones.map(({ celsius }) => celsius).join(', ')} °C`,
    `the network counts as ${(await isMetered(platform, root)) ? 'metered' : 'unmetered'}`,
    ...readings.map(
      ({ usedBytes, celsius }, at) => `gpu ${at}: ${usedBytes === null ? '?' : sizeText(usedBytes)} used, ${celsius ?? '?'} °C`,
    ),
  ].join('; ');
  return freeBytes === 0 ? warn(detail, REPORT) : ok(detail);
}

/** Briefly holds the inhibitors with which a working agent keeps the machine awake. */
export async function checkInhibitors(root: string | undefined): Promise<Verdict> {
  const inhibitors = await inhibitorsOf(process.platform, root)(realHost().clock.wall());
  const refusals: string[] = [];
  const releases = Object.values(inhibitors).map((inhibit) => inhibit((reason) => refusals.push(reason)));
  if (releases.length === 0) return ok('not run: an agent would hold no sleep inhibitor now');
  await sleep(SETTLE_MS);
  for (const release of releases) release();
  if (refusals.length === 0) return ok(`the system grants these inhibitors: ${Object.keys(inhibitors).join(', ')}`);
  return warn(`this machine may sleep while it works: ${refusals.join('; ')}`, 'turn off automatic sleep on mains power');
}
