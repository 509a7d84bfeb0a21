import { z } from 'zod';

export const JobTiming = z.strictObject({
  /** From the start of the job's upload, or else its submission, to its end. */
  seconds: z.number(),
  /** The shards whose time is known, and the sum of those times. A shard counts once, and a reused or inherited one not at all. */
  shards: z.int(),
  shardSeconds: z.number(),
  /** What took more than half of `seconds`: the upload, the jobs that it needs, a build, the wait for the first machine, or one shard. */
  mostly: z
    .strictObject({ cause: z.enum(['upload', 'needs', 'build', 'queue', 'shard']), seconds: z.number(), shard: z.int().optional() })
    .optional(),
});
export type JobTiming = z.infer<typeof JobTiming>;
