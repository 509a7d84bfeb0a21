import type { ScheduleChange, ScheduleSummary } from '#contract/schedules/schedules.ts';

import { edited } from '../../parts/form/edited.ts';
import type { ScheduleRequest } from '../../worker/submit.worker.ts';

/** The fields of an existing schedule's form. */
export function settingsOf({ name, tenant, cron, timeZone, missed, overlap, keep }: ScheduleSummary): ScheduleRequest {
  return { name, tenant, cron, timeZone, missed, overlap, keep, replace: true };
}

/** The settings that were edited since the form opened with `before`. */
export function changeOf(before: ScheduleSummary, after: ScheduleRequest): ScheduleChange {
  const pick = ({ cron, timeZone, missed, overlap, keep }: ScheduleRequest): ScheduleChange => ({
    cron,
    timeZone,
    missed,
    overlap,
    keep: keep ?? null,
  });
  return edited(pick(settingsOf(before)), pick(after));
}
