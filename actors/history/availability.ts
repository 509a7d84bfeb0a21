import { DEVICE_STATUSES, statusOf, type DeviceStatus, withoutSleep } from '#contract/api/device-status.ts';
import type { DeviceAvailability } from '#contract/api/history.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { HOUR_MS, MINUTE_MS, NO_RECORD, WHOLE_GRID, type GridHistoryMethods } from '#store/grid-history.ts';

export const AVAILABILITY_MS = 24 * HOUR_MS;
/** A minute is stored within this time after its end. */
const WRITTEN_WITHIN_MS = 10_000;

/** The stored character for an index in DEVICE_STATUSES. */
export function codeOf(status: number): string {
  return status.toString(36);
}

function codeAt(hours: ReadonlyMap<number, string>, minute: number): string {
  return hours.get(minute - (minute % HOUR_MS))?.[(minute % HOUR_MS) / MINUTE_MS] ?? NO_RECORD;
}

/**
 * Reads a device's recent states. A minute without a record of the device is `absent` if a coordinator recorded that minute, and unknown
 * otherwise.
 */
export async function readAvailability(store: GridHistoryMethods, device: DeviceSummary, now: number): Promise<DeviceAvailability> {
  const to = now - (now % MINUTE_MS) + MINUTE_MS;
  const from = to - AVAILABILITY_MS;
  const hours = Array.from({ length: AVAILABILITY_MS / HOUR_MS + 1 }, (_, n) => from - (from % HOUR_MS) + n * HOUR_MS);
  const [own, recorded] = await Promise.all([store.availabilityOf(device.id, hours), store.availabilityOf(WHOLE_GRID, hours)]);

  function statusAt(minute: number): DeviceStatus | null {
    const code = codeAt(own, minute);
    if (code !== NO_RECORD) return DEVICE_STATUSES[Number.parseInt(code, 36)] ?? null;
    if (minute + MINUTE_MS <= device.enrolledAt) return null;
    if (minute + MINUTE_MS + WRITTEN_WITHIN_MS > now) return withoutSleep(statusOf(device));
    return codeAt(recorded, minute) === NO_RECORD ? null : 'absent';
  }

  const spans: DeviceAvailability['spans'] = [];
  for (let minute = from; minute < to; minute += MINUTE_MS) {
    const status = statusAt(minute);
    const last = spans.at(-1);
    if (last?.status === status) last.to += MINUTE_MS;
    else spans.push({ from: minute, to: minute + MINUTE_MS, status });
  }
  return { spans };
}
