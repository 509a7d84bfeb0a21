import { z } from 'zod';

import { DeploymentName } from '../api/deployments.ts';
import { Sha256 } from '../primitives.ts';
import { NewSchedule, ScheduleChange, type ScheduleDetail, type ScheduledJob, type ScheduleSummary } from '../schedules/schedules.ts';
import { OfTenant } from './parameters.ts';
import { BINARY, json, type Routes, SUBMITTERS, VIEWERS } from './route.ts';

const ByName = z.object({ name: DeploymentName });

export const SCHEDULE_ROUTES = {
  'GET /api/schedules': {
    id: 'listSchedules',
    summary: 'List schedules, each with its last run',
    roles: VIEWERS,
    query: OfTenant,
    response: json<ScheduleSummary[]>(),
  },
  'PUT /api/schedules/:name': {
    id: 'saveSchedule',
    summary: 'Create or replace a schedule, which acts for the caller’s key',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    body: NewSchedule,
    response: json<ScheduleSummary>(),
    takesIdempotencyKey: true,
    audit: ['jobs', 'set/set the schedule {target}'],
  },
  'PUT /api/schedules/:name/settings': {
    id: 'changeSchedule',
    summary: 'Change the named times, rules or jobs of a schedule',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    body: ScheduleChange,
    response: json<ScheduleSummary>(),
    takesIdempotencyKey: true,
    audit: ['jobs', 'change/changed the schedule {target}'],
  },
  'GET /api/schedules/:name': {
    id: 'getSchedule',
    summary: 'Show a schedule with its steps and latest runs',
    roles: VIEWERS,
    params: ByName,
    query: OfTenant,
    response: json<ScheduleDetail>(),
  },
  'GET /api/schedules/:name/job': {
    id: 'getScheduledJob',
    summary: 'Get a job of a schedule with its files, to replace it',
    roles: SUBMITTERS,
    clients: 'same level',
    params: ByName,
    query: OfTenant.extend({ step: z.coerce.number().int().min(0).default(0).describe('the job’s position') }),
    response: json<ScheduledJob>(),
  },
  'GET /api/schedules/:name/input': {
    id: 'getScheduledInput',
    summary: 'Download an uploaded object of a schedule',
    roles: SUBMITTERS,
    clients: 'same level',
    params: ByName,
    query: OfTenant.extend({ sha256: Sha256 }),
    response: [BINARY],
  },
  'POST /api/schedules/:name/run': {
    id: 'runSchedule',
    summary: 'Start a run now; `lastRun` has its jobs',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    response: json<ScheduleSummary>(),
    takesIdempotencyKey: true,
    audit: ['jobs', 'run/ran the schedule {target}'],
  },
  'POST /api/schedules/:name/pause': {
    id: 'pauseSchedule',
    summary: 'Start no runs at the due times',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    response: json<ScheduleSummary>(),
    audit: ['jobs', 'pause/paused the schedule {target}'],
  },
  'POST /api/schedules/:name/resume': {
    id: 'resumeSchedule',
    summary: 'Continue a paused schedule at its next due time',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    response: json<ScheduleSummary>(),
    audit: ['jobs', 'resume/resumed the schedule {target}'],
  },
  'DELETE /api/schedules/:name': {
    id: 'deleteSchedule',
    summary: 'Delete a schedule; its jobs stay',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    response: json<{ tenant: string; name: string }>(),
    audit: ['jobs', 'delete/deleted the schedule {target}'],
  },
} satisfies Routes;
