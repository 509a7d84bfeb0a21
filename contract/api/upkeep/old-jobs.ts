import { z } from 'zod';

import { MAX_KEEP_DAYS, TenantName } from '../tenant-policy.ts';

/** Whose jobs: without either field the caller's own. Only an admin may set one. */
const Owners = { tenant: TenantName.optional(), allTenants: z.union([z.boolean(), z.stringbool()]).optional() };

/** `GET /api/old-jobs`. */
export const OldJobsQuery = z.strictObject({
  ...Owners,
  olderThanSeconds: z.coerce
    .number()
    .int()
    .min(1)
    .max(MAX_KEEP_DAYS * 86_400),
});
export type OldJobsQuery = z.infer<typeof OldJobsQuery>;

export const OldJobsPreview = z.object({
  /** Wall clock, ms. A deletion takes this time, so that it deletes no more than the preview has shown. */
  finishedBefore: z.number(),
  /** Without those that an unfinished job or a later retry needs. */
  jobs: z.number(),
  /** About how much data only they have. */
  bytes: z.number(),
  /** The five of them that ended last. */
  latest: z.array(z.object({ name: z.string(), tenant: z.string(), submittedBy: z.string() })),
});
export type OldJobsPreview = z.infer<typeof OldJobsPreview>;

/** `POST /api/old-jobs/delete`. */
export const OldJobsOrder = z.strictObject({ ...Owners, finishedBefore: z.number().int().min(0).max(8e15) });
export type OldJobsOrder = z.infer<typeof OldJobsOrder>;

/** One request deletes for a few seconds. Repeat it while `hasMore` is true. */
export const DeletedJobs = z.object({ jobs: z.number(), hasMore: z.boolean(), tenant: z.string().optional() });
export type DeletedJobs = z.infer<typeof DeletedJobs>;
