import { expect, it } from 'vitest';

import { DEVICE_STATUSES, fleetTotals, statusOf } from '#contract/api/device-status.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { inventDevice } from '#tests/support/invented-jobs.ts';

const BASE = inventDevice(0, { cores: 8, slots: 4, running: 0, memoryBytes: 100, gpus: [] }).summary;
const device = (more: Partial<DeviceSummary>): DeviceSummary => ({ ...BASE, ...more });

it('gives each status for its cause, in the stored order', () => {
  // prettier-ignore
  const causes: Partial<DeviceSummary>[] = [
    {}, { completions: 1 }, { state: 'draining', running: 1 }, { state: 'draining', drained: true }, { diskFull: true }, { inUse: true, running: 1 },
    { power: 'battery', inUse: true }, { tooHot: true }, { paused: { until: null }, inUse: true }, { state: 'absent' }, { state: 'enrolled' }, { state: 'revoked' },
    { outsideHours: { until: 1 } }, { metered: true },
    { state: 'absent', sleep: 'asleep' }, { state: 'absent', sleep: 'waking' }, { state: 'absent', sleep: 'does not wake' },
    { diskFull: true, cannotWrite: 'EROFS: read-only file system' }, { outdated: true, state: 'draining', drained: true },
  ];
  expect(causes.map((cause) => statusOf(device(cause)))).toEqual(DEVICE_STATUSES);
});

it('sums the capacity of connected devices only, and does not count revoked ones', () => {
  const large = { cores: 1_000, slots: 1_000, running: 1_000, memoryBytes: 1_000 };
  const totals = fleetTotals([
    device({ running: 3 }),
    device({}),
    device({ state: 'draining', running: 1 }),
    device({ ...large, state: 'absent' }),
    device({ ...large, state: 'revoked' }),
    device({ state: 'enrolled', cores: null, slots: null, memoryBytes: null }),
  ]);
  expect(totals).toMatchObject({ devices: 5, connected: 3, slots: 12, running: 4, cores: 24, memoryBytes: 300, gpus: 0, gpuWatts: null });
  expect(DEVICE_STATUSES.filter((_, index) => totals.statuses[index] === 1)).toEqual([
    'idle',
    'busy',
    'draining',
    'absent',
    'enrolled',
    'revoked',
  ]);
});

it('does not count a GPU without a reading as unused', () => {
  const [invented] = inventDevice(3).summary.gpus;
  if (invented === undefined) throw new Error('no GPU');
  const gpu = { ...invented, memoryBytes: 10, usedBytes: 4 };
  const totals = fleetTotals([device({ gpus: [{ ...gpu, watts: 70 }, { ...gpu, usedBytes: null }] })]); // prettier-ignore
  expect(totals).toMatchObject({ gpus: 2, gpuBytes: 20, gpuMeasuredBytes: 10, gpuUsedBytes: 4, gpuWatts: 70 });
});
