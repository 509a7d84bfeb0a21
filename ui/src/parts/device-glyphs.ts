import type { DeviceStatus } from '#contract/api/device-status.ts';

import type { CellKind } from '../charts/cell-kinds.ts';

/**
 * The icon of each device status, named after the shard state that has the same look, in the order in which legends list them. All reasons
 * for which a device takes no work share one pattern.
 */
export const STATUS_GLYPHS: Readonly<Record<DeviceStatus, CellKind>> = {
  busy: 'agreed',
  idle: 'idle',
  'in use': 'retrying',
  'on battery': 'retrying',
  'too hot': 'retrying',
  paused: 'retrying',
  'outside hours': 'retrying',
  metered: 'retrying',
  'disk full': 'retrying',
  'cannot write': 'retrying',
  outdated: 'retrying',
  draining: 'draining',
  drained: 'draining',
  asleep: 'waiting',
  waking: 'waiting',
  'does not wake': 'blocked',
  absent: 'blocked',
  enrolled: 'waiting',
  revoked: 'failed',
};

export const STATUS_ORDER = Object.keys(STATUS_GLYPHS) as readonly DeviceStatus[];
export const DEVICE_KINDS: readonly CellKind[] = [...new Set(Object.values(STATUS_GLYPHS))];
