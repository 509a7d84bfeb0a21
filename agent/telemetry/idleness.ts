import { statSync } from 'node:fs';

import type { Vitals } from '#contract/agent/vitals.ts';

export type Owner = Vitals['owner'];

export const AWAY_AFTER_MS = 300_000;

/** -1 means that the system does not report the idle time. */
export function byIdleness(ms: number): Owner {
  if (ms < 0) return 'unknown';
  return ms < AWAY_AFTER_MS ? 'present' : 'away';
}

/** The access time of a terminal is that of its last input. With `uid`, the terminal must belong to that user. */
export function hasRecentInput(terminal: string, wall: number, uid?: number): boolean {
  const stats = statSync(terminal, { throwIfNoEntry: false });
  return stats !== undefined && stats.uid === (uid ?? stats.uid) && wall - stats.atimeMs < AWAY_AFTER_MS;
}
