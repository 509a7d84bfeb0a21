import { isConnected, loadShare, statusOf } from '#contract/api/device-status.ts';
import { gpusInSum } from '#contract/api/words/gpu-words.ts';
import type { DeviceSummary } from '#contract/api/live.ts';

export const DEVICE_SORTS = ['name', 'state', 'memory', 'gpus', 'running', 'load', 'seen'] as const;
export type DeviceSort = (typeof DEVICE_SORTS)[number];

const STATE_ORDER: readonly string[] = ['present', 'draining', 'absent', 'enrolled', 'revoked'];

const collator = new Intl.Collator('en', { numeric: true });

type Compare = (a: DeviceSummary, b: DeviceSummary) => number;

const byName: Compare = (a, b) => collator.compare(a.name, b.name) || (a.id < b.id ? -1 : 1);

/** Unknown values come last in both directions. */
function byNumber(value: (device: DeviceSummary) => number | null, descending: boolean): Compare {
  return (a, b) => {
    const x = value(a);
    const y = value(b);
    if (x === null || y === null) return x === y ? 0 : x === null ? 1 : -1;
    return descending ? y - x : x - y;
  };
}

export function deviceOrder(sort: DeviceSort, descending: boolean): Compare {
  const sign = descending ? -1 : 1;
  const compare: Record<DeviceSort, Compare> = {
    name: (a, b) => sign * byName(a, b),
    state: (a, b) => sign * (STATE_ORDER.indexOf(a.state) - STATE_ORDER.indexOf(b.state)),
    memory: byNumber((device) => device.memoryBytes, descending),
    gpus: byNumber((device) => gpusInSum(device.gpus)?.memoryBytes ?? null, descending),
    running: byNumber((device) => device.running, descending),
    load: byNumber(loadShare, descending),
    // The feed does not update `lastSeenAt` of a connected device.
    seen: byNumber((device) => (isConnected(statusOf(device)) ? Number.MAX_SAFE_INTEGER : device.lastSeenAt), descending),
  };
  const chosen = compare[sort];
  return (a, b) => chosen(a, b) || byName(a, b);
}
