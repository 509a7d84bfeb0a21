import { z } from 'zod';

/** `POST /api/objects/sweep`. */
export const SweepOrder = z.strictObject({
  dryRun: z.boolean().default(false),
  /** Runs the monthly check first, which reads everything. */
  full: z.boolean().optional(),
  /** Frees the objects of deleted jobs without waiting for two days, as any sweep does when the disk is short. */
  deleted: z.boolean().optional(),
});
export type SweepOrder = z.infer<typeof SweepOrder>;

/** What a sweep deleted, or would delete. */
export interface SweepReport {
  readonly dryRun: boolean;
  /** How long deletions are postponed, because recent clock jumps, sleep and downtime do not count towards the age of data yet. */
  readonly heldMs?: number;
  /** The number of records deleted because they exceeded the retention period: jobs, completions, usage entries and batches. */
  readonly jobs: number;
  readonly answers: number;
  readonly usage: number;
  readonly batches: number;
  /** Environments that no job has asked for within the retention period. */
  readonly environments: number;
  /** The number and total size of unreferenced objects. */
  readonly objects: number;
  readonly bytes: number;
  /** The size of the unreferenced objects that stay, because they were needed recently. A dry run does not count them. */
  readonly sparedBytes?: number;
  /** Checkpoints of finished jobs. */
  readonly checkpoints: number;
  /** Abandoned uploads. A dry run does not count them. */
  readonly uploads: number;
  /** Stored objects that had no database row. They get one, and are deleted later if unreferenced. Only a full check finds them. */
  readonly adopted: number;
}
