import { z } from 'zod';

/** A job may be submitted before the inputs of its shards are uploaded. Those are `shards.inputs` or `shards.table.packs`, in that order. */

/** The part of a submission that describes its upload. */
export const SubmittedUpload = z.strictObject({
  /** How long the client has been uploading the job's files. */
  seconds: z
    .number()
    .min(0)
    .max(365 * 86_400),
  /** The shards' inputs follow, and the client reports them with `POST /api/jobs/ID/upload`. */
  continues: z.boolean().optional(),
});
export type SubmittedUpload = z.infer<typeof SubmittedUpload>;

export const UploadReport = z.strictObject({
  /** The client has uploaded this many inputs, counted from the first without a gap. */
  objects: z.int().min(0),
  /** Why the client gives up. The job then fails. */
  error: z.string().min(1).max(1_000).optional(),
});
export type UploadReport = z.infer<typeof UploadReport>;

export const JobUpload = z.strictObject({
  startedAt: z.number(),
  /** Null while inputs are missing, and if the job ended before they had arrived. */
  finishedAt: z.number().nullable(),
  /** The inputs that have arrived, counted from the first without a gap, and their size beside that of all. */
  objects: z.int(),
  bytes: z.number(),
  totalBytes: z.number(),
  /** Until the upload has finished, only shards with a lower index can start. */
  readyShards: z.int(),
  /** The client has stopped reporting, or has given up. */
  stopped: z.literal(true).optional(),
});
export type JobUpload = z.infer<typeof JobUpload>;
