import { specToSend } from '#contract/agent/auto-memory.ts';
import type { Submission } from '#contract/jobs/job-spec.ts';
import { CRON_ZONE } from '#contract/schedules/cron-zone.ts';
import type { ScheduleDetail, ScheduleOptions, ScheduleSummary } from '#contract/schedules/schedules.ts';

import { type Verbs, withQuery } from './transport.ts';

export function scheduleRoutes({ get, put, post, remove }: Verbs) {
  const pathOf = (name: string, tenant?: string, rest = ''): string =>
    withQuery(`/api/schedules/${encodeURIComponent(name)}${rest}`, { tenant });
  return {
    schedules: (tenant?: string) => get<ScheduleSummary[]>('/api/schedules', { tenant }),
    /** The objects of the jobs must be uploaded. Default time zone: this machine's. */
    saveSchedule: (name: string, given: readonly Submission[], { tenant = given[0]?.spec.tenant, ...settings }: ScheduleOptions) => {
      const timeZone =
        settings.timeZone ?? (CRON_ZONE.test(settings.cron) ? undefined : new Intl.DateTimeFormat().resolvedOptions().timeZone);
      const jobs = given.map(({ id, spec, notify }) => ({ id, spec: specToSend(spec), notify }));
      // An older coordinator sends no warnings.
      const older = [
        'the coordinator is older than this client, so it neither fills in {date} nor sets TZ: upgrade it, and replace the schedule',
      ];
      return put<Omit<ScheduleSummary, 'warnings'>>(pathOf(name, tenant), { ...settings, timeZone, jobs }).then(
        (saved): ScheduleSummary => ({ warnings: older, ...saved }),
      );
    },
    schedule: (name: string, tenant?: string) => get<ScheduleDetail>(pathOf(name), { tenant }),
    controlSchedule: (name: string, action: 'run' | 'pause' | 'resume', tenant?: string) =>
      post<ScheduleSummary>(pathOf(name, tenant, `/${action}`)),
    deleteSchedule: (name: string, tenant?: string) => remove<{ tenant: string; name: string }>(pathOf(name, tenant)),
  };
}
