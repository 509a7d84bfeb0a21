import type { DeviceSummary } from './live.ts';

/**
 * What a device is doing, in one term: its `state`, refined by its work and telemetry. The cluster map and the stored availability use the
 * index in this list, so new entries go to the end. In one minute of availability, the higher index wins.
 */
export const DEVICE_STATUSES = [
  'idle',
  'busy',
  'draining',
  'drained',
  'disk full',
  'in use',
  'on battery',
  'too hot',
  'paused',
  'absent',
  'enrolled',
  'revoked',
  'outside hours',
  'metered',
  'asleep',
  'waking',
  'does not wake',
  'cannot write',
  'outdated',
] as const;
export type DeviceStatus = (typeof DEVICE_STATUSES)[number];

export function statusOf(device: Partial<DeviceSummary> & Pick<DeviceSummary, 'state' | 'running'>): DeviceStatus {
  if (device.outdated === true && (device.state === 'present' || device.state === 'draining')) return 'outdated';
  if (device.drained === true) return 'drained';
  if (device.state !== 'present') return device.sleep ?? device.state;
  if (device.cannotWrite !== undefined) return 'cannot write';
  if (device.paused !== undefined) return 'paused';
  if (device.outsideHours !== undefined) return 'outside hours';
  if (device.tooHot === true) return 'too hot';
  if (device.power === 'battery' && device.worksOnBattery !== true) return 'on battery';
  if (device.inUse === true) return 'in use';
  if (device.metered === true) return 'metered';
  if (device.diskFull === true) return 'disk full';
  return device.running + (device.completions ?? 0) > 0 ? 'busy' : 'idle';
}

export function cannotWriteText(reason: string): string {
  return `the agent cannot write to its state folder (${reason}), and takes no jobs: check that disk and the folder's permissions`;
}

/** The history of availability does not record why a device was absent. */
export function withoutSleep(status: DeviceStatus): DeviceStatus {
  return status === 'asleep' || status === 'waking' || status === 'does not wake' ? 'absent' : status;
}

export function isConnected(status: DeviceStatus): boolean {
  return withoutSleep(status) !== 'absent' && status !== 'enrolled' && status !== 'revoked';
}

/** The load average per core; above 1 when processes wait for a core. Null if the device is not connected, or runs Windows, which has none. */
export function loadShare(device: DeviceSummary): number | null {
  const { load, os, cores } = device;
  if (!isConnected(statusOf(device)) || load === null || os === 'win32' || cores === null || cores === 0) return null;
  return Math.max(0, load) / cores;
}

/** Sums over a fleet. Capacity counts only for connected devices. */
export interface FleetTotals {
  /** Enrolled and not revoked. */
  readonly devices: number;
  readonly connected: number;
  /** Devices by their index in DEVICE_STATUSES. */
  readonly statuses: readonly number[];
  readonly slots: number;
  readonly running: number;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly gpus: number;
  readonly gpuBytes: number;
  /** The memory of the GPUs that report their use, and how much of it is used. */
  readonly gpuMeasuredBytes: number;
  readonly gpuUsedBytes: number;
  /** The power draw of the GPUs that report it; null if none does. */
  readonly gpuWatts: number | null;
}

export function fleetTotals(devices: Iterable<DeviceSummary>): FleetTotals {
  const statuses = DEVICE_STATUSES.map(() => 0);
  const sum = {
    devices: 0,
    connected: 0,
    slots: 0,
    running: 0,
    cores: 0,
    memoryBytes: 0,
    gpus: 0,
    gpuBytes: 0,
    gpuMeasuredBytes: 0,
    gpuUsedBytes: 0,
  };
  let gpuWatts: number | null = null;
  for (const device of devices) {
    const status = statusOf(device);
    const index = DEVICE_STATUSES.indexOf(status);
    statuses[index] = (statuses[index] ?? 0) + 1;
    if (status !== 'revoked') sum.devices += 1;
    if (!isConnected(status)) continue;
    sum.connected += 1;
    sum.slots += device.slots ?? 0;
    sum.running += device.running;
    sum.cores += device.cores ?? 0;
    sum.memoryBytes += device.memoryBytes ?? 0;
    for (const { memoryBytes, usedBytes, watts } of device.gpus) {
      sum.gpus += 1;
      sum.gpuBytes += memoryBytes;
      if (watts !== undefined) gpuWatts = (gpuWatts ?? 0) + watts;
      if (usedBytes === null) continue;
      sum.gpuMeasuredBytes += memoryBytes;
      sum.gpuUsedBytes += usedBytes;
    }
  }
  return { ...sum, statuses, gpuWatts };
}
