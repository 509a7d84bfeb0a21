import { nextClosing, outsideHours } from './hours.ts';
import { type LimitSet, limitsNothing } from './machine-limits.ts';
import type { Vitals } from './vitals.ts';

/**
 * Adds the limits in `sets` to a machine's telemetry. Outside its working hours a machine counts as paused, so everything that obeys a
 * pause obeys the hours.
 *
 * @param now ms since 1970
 */
export function limitedBy(vitals: Vitals, sets: readonly LimitSet[], now: number): Vitals {
  const added = sets.filter((set) => !limitsNothing(set));
  if (added.length === 0) return vitals;
  const limited = { ...vitals, limits: [...(vitals.limits ?? []), ...added] };
  const hours = added.flatMap((set) => set.hours ?? []);
  const paused = vitals.paused === undefined ? outsideHours(hours, now) : null;
  if (paused !== null) return { ...limited, owner: 'present', paused, outsideHours: true };
  const closes = vitals.paused === undefined ? nextClosing(hours, now) : undefined;
  return { ...limited, ...(closes && { closes }) };
}
