import { z } from 'zod';

const BackupStatus = z.object({
  /** The time of the last backup; null if there is none yet. */
  lastAt: z.number().nullable(),
  /** Why the last try failed, or what its backup lacks. */
  problem: z.string().nullable(),
});
export type BackupStatus = z.infer<typeof BackupStatus>;

/** When new work will be refused, at the last week's rate of growth. Null without growth, and during the first day. */
const FullAt = z.number().nullable();

/** What the admin of the responding coordinator must watch. Times are those of its wall clock, in ms. */
export const Maintenance = z.object({
  at: z.number(),
  /** The disk of the data folder. */
  disk: z.object({
    freeBytes: z.number(),
    totalBytes: z.number(),
    /** Whether it has little space or few inodes left. */
    isShort: z.boolean(),
    fullAt: FullAt,
    /** Absent if the file system has no limit. */
    inodes: z.object({ free: z.number(), total: z.number(), isShort: z.boolean(), fullAt: FullAt }).optional(),
  }),
  /** Null without `--backup`. */
  backup: BackupStatus.nullable(),
  /** The grid's last complete sweep, and why the last try failed. Absent without a database. */
  sweep: z.object({ lastAt: z.number().nullable(), problem: z.string().nullable() }).optional(),
  /** Null without TLS. */
  certificateEndsAt: z.number().nullable(),
});
export type Maintenance = z.infer<typeof Maintenance>;
