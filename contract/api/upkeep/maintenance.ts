import { z } from 'zod';

const BackupStatus = z.object({
  /** The time of the last backup; null if there is none yet. */
  lastAt: z.number().nullable(),
  /** Why the last try failed, or what its backup lacks. */
  problem: z.string().nullable(),
});
export type BackupStatus = z.infer<typeof BackupStatus>;

/** What the admin of the responding coordinator must watch. Times are those of its wall clock, in ms. */
export const Maintenance = z.object({
  at: z.number(),
  /** The disk of the data folder. */
  disk: z.object({ freeBytes: z.number(), totalBytes: z.number(), isShort: z.boolean() }),
  /** Null without `--backup`. */
  backup: BackupStatus.nullable(),
  /** Null without TLS. */
  certificateEndsAt: z.number().nullable(),
});
export type Maintenance = z.infer<typeof Maintenance>;
