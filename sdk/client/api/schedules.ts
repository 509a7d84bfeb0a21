import type { Submission } from '#contract/jobs/job-spec.ts';
import { CRON_ZONE } from '#contract/schedules/cron-zone.ts';
import type { ScheduleChange, ScheduleOptions } from '#contract/schedules/schedules.ts';

import type { RouteCalls } from './transport.ts';

export function scheduleRoutes({ call, open }: RouteCalls) {
  return {
    schedules: (tenant?: string) => call('GET /api/schedules', { query: { tenant } }),
    /** The objects of the jobs must be uploaded. Default time zone: this machine's. */
    saveSchedule: (name: string, given: readonly Submission[], { tenant = given[0]?.spec.tenant, ...settings }: ScheduleOptions) => {
      const timeZone =
        settings.timeZone ?? (CRON_ZONE.test(settings.cron) ? undefined : new Intl.DateTimeFormat().resolvedOptions().timeZone);
      const jobs = given.map(({ id, spec, notify }) => ({ id, spec, notify }));
      return call('PUT /api/schedules/:name', { params: { name }, query: { tenant }, body: { ...settings, timeZone, jobs } });
    },
    schedule: (name: string, tenant?: string) => call('GET /api/schedules/:name', { params: { name }, query: { tenant } }),
    scheduledJob: (name: string, tenant?: string, step?: number) =>
      call('GET /api/schedules/:name/job', { params: { name }, query: { tenant, step } }),
    scheduledInput: ({ name, tenant }: { name: string; tenant: string }, sha256: string, range?: string) =>
      open('GET /api/schedules/:name/input', { params: { name }, query: { tenant, sha256 }, range }),
    changeSchedule: (name: string, body: ScheduleChange, tenant?: string) =>
      call('PUT /api/schedules/:name/settings', { params: { name }, query: { tenant }, body }),
    controlSchedule: (name: string, action: 'run' | 'pause' | 'resume', tenant?: string) =>
      call(`POST /api/schedules/:name/${action}`, { params: { name }, query: { tenant } }),
    deleteSchedule: (name: string, tenant?: string) => call('DELETE /api/schedules/:name', { params: { name }, query: { tenant } }),
  };
}
