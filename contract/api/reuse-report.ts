import { z } from 'zod';

/** What `GET /api/jobs/ID/reuse` returns. */
export const ReuseReport = z.strictObject({
  /** Why a job with `cache` took no result from earlier jobs. Null if it took some, has no `cache`, or has not started. */
  why: z.string().nullable(),
});
