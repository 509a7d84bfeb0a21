import { z } from 'zod';

import { JobId } from '../primitives.ts';

/** Notices report the end of a job, or the failure of a schedule, to webhooks and mail addresses (docs/jobs/notices.md). */

export const MAX_TARGETS = 16;
const TARGET = /^(https?:\/\/\S+|mailto:[\w.+'-]+@[a-z\d][a-z\d.-]*|job:[\da-f-]{36})$/i;
/** A webhook's URL is a credential, so no message quotes it. */
const EXPECTED = 'expected an https:// or http:// URL, mailto:ADDRESS with one address, or job:ID';

const Address = z
  .string(EXPECTED)
  .max(2048)
  .refine((text) => TARGET.test(text) && URL.canParse(text), EXPECTED);
const Target = z.strictObject({ to: Address, on: z.enum(['end', 'failure'], 'expected end or failure').default('end') });
/** In responses, `to` is a webhook's host without the rest of its URL, or `mailto:ADDRESS`. */
export type NoticeTarget = z.output<typeof Target>;

/** A plain address is short for a target with `on: 'end'`, which is notified however the job ends. */
export const Notify = z.array(z.union([Address.transform((to) => Target.parse({ to })), Target], EXPECTED)).max(MAX_TARGETS);

export function shownTargets(targets: readonly NoticeTarget[]): NoticeTarget[] {
  return targets.map(({ to, on }) => ({ to, on }));
}

export function targetsText(targets: readonly NoticeTarget[] = []): string {
  return targets.map(({ to, on }) => (on === 'end' ? to : `${to} (failures)`)).join(', ');
}

/** One event for one target. Times are wall clock, ms. */
export const NoticeSummary = z.object({
  id: z.string().describe('the `webhook-id` of every attempt'),
  tenant: z.string(),
  type: z.enum(['job.done', 'job.failed', 'job.cancelled', 'schedule.stopped', 'schedule.failed']),
  job: JobId.nullable(),
  name: z.string().describe('of the job or the schedule'),
  reason: z.string().nullable(),
  warning: z.string().nullable().describe('the job’s warnings, one per line'),
  schedule: z.string().nullable().describe('the schedule that submitted the job'),
  at: z.number(),
  to: z.string().describe('the host of a webhook, or mailto:ADDRESS'),
  state: z.enum(['pending', 'delivered', 'failed']),
  attempts: z.number().int(),
  nextAt: z.number().nullable(),
  error: z.string().nullable().describe('why the last attempt failed'),
});
export type NoticeSummary = z.infer<typeof NoticeSummary>;

/** `job` is a full id. `tenant` is for an admin key. `limit` is 100 by default, and at most 1,000. */
export type NoticeFilter = { readonly job?: string | undefined; readonly tenant?: string | undefined; readonly limit?: number | undefined };
