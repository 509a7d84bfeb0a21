import type { ScheduleSummary } from '#contract/schedules/schedules.ts';

import type { ScheduleRequest } from '../../worker/submit.worker.ts';

/** The fields of an existing schedule's form. */
export function settingsOf({ name, tenant, cron, timeZone, missed, overlap, keep }: ScheduleSummary): ScheduleRequest {
  return { name, tenant, cron, timeZone, missed, overlap, keep, replace: true };
}
