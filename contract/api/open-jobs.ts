import { z } from 'zod';

import { ShardFailure } from '../jobs/failure.ts';
import { JobState } from '../jobs/job-states.ts';
import { Bundle, MAX_BUNDLES } from '../jobs/process-fields.ts';
import { JobWait } from '../jobs/why-pending.ts';
import { DeviceId, JobId, MAX_SHARDS, ObjectRef } from '../primitives.ts';

/** The requests and responses of open jobs, which accept further shards while they run (docs/reference/open-jobs.md). */

export const MAX_APPENDED_SHARDS = 1_000;
export const MAX_INLINE_INPUT_BYTES = 64 * 1024;
export const MAX_UNFINISHED_SHARDS = 10_000;
export const MAX_OPEN_CALLS = 256;
export const MAX_RESULTS = 1_000;
export const MAX_RESULTS_WAIT_MS = 25_000;
export const MAX_INLINE_OUTPUT_BYTES = 256 * 1024;
export const MAX_INLINE_STDERR_BYTES = 64 * 1024;
/** A cursor has at most one range of 16 characters for each unfinished shard, and one more. */
const MAX_CURSOR_LENGTH = 20 * MAX_UNFINISHED_SHARDS;

const Count = z.number().int().min(0).max(MAX_SHARDS);

const InlineInput = z
  .base64()
  .refine(
    (text) => (text.length / 4) * 3 - (text.endsWith('==') ? 2 : Number(text.endsWith('='))) <= MAX_INLINE_INPUT_BYTES,
    `expected at most ${MAX_INLINE_INPUT_BYTES} bytes: upload a larger input, and name it in \`input\``,
  );

export const NewShard = z
  .strictObject({
    /** The standard input, inline or as an uploaded object. */
    inputBase64: InlineInput.optional(),
    input: ObjectRef.optional(),
    /** File sets in the shard's working directory, on top of those of the job. */
    bundles: z
      .array(Bundle.omit({ parts: true }))
      .max(MAX_BUNDLES)
      .optional(),
  })
  .refine(({ input, inputBase64 }) => input === undefined || inputBase64 === undefined, 'expected `input` or `inputBase64`, not both');
export type NewShard = z.infer<typeof NewShard>;

/** `first` is the index of the first of these shards, which makes the request idempotent. */
export const Append = z.strictObject({ first: Count, shards: z.array(NewShard).min(1).max(MAX_APPENDED_SHARDS) });
export type Append = z.infer<typeof Append>;

/** The number of the job's shards, and of those without an outcome. */
export const Appended = z.strictObject({ shards: Count, unfinished: Count });
export type Appended = z.infer<typeof Appended>;

/** The number of shards that the client has appended. A job with `open.calls` is closed without it. */
export const Close = z.strictObject({ shards: Count.optional() });

export const ResultsQuery = z.strictObject({
  cursor: z.string().max(MAX_CURSOR_LENGTH).default(''),
  waitMs: z.number().int().min(0).max(MAX_RESULTS_WAIT_MS).default(MAX_RESULTS_WAIT_MS),
});
export type ResultsQuery = z.infer<typeof ResultsQuery>;

/** What the agent reported about the deciding attempt. */
const Reported = {
  shard: Count,
  /** The end of the standard error, and the number of bytes before it. */
  stderrBase64: z.string(),
  stderrOmitted: z.number().int().optional(),
  exitCode: z.number().int().nullable(),
  seconds: z.number().nullable(),
  device: DeviceId.nullable(),
  deviceName: z.string().nullable(),
};

export const FinishedShard = z.discriminatedUnion('state', [
  z.strictObject({ state: z.literal('done'), output: ObjectRef, outputBase64: z.string().optional(), ...Reported }),
  z.strictObject({ state: z.literal('failed'), reason: z.string(), failure: ShardFailure, ...Reported }),
]);
export type FinishedShard = z.infer<typeof FinishedShard>;

export const ShardsWait = z.strictObject({
  ...JobWait.shape,
  reason: z.union([JobWait.shape.reason, z.literal('environment')]),
  /** The job that builds the environment, the share of it that is done, and its current step. */
  build: z.strictObject({ job: JobId, progress: z.number().nullable(), line: z.string().nullable() }).optional(),
});
export type ShardsWait = z.infer<typeof ShardsWait>;

export const ResultsPage = z.strictObject({
  results: z.array(FinishedShard),
  cursor: z.string(),
  ...Appended.shape,
  state: JobState,
  reason: z.string().optional(),
  /** The job takes no more shards. */
  closed: z.boolean(),
  /** The job has ended, and the cursor covers all its results. */
  ended: z.boolean(),
  /** Lines for the user on the job's suspensions, copies and restarts. */
  notes: z.array(z.string()).optional(),
  waiting: ShardsWait.optional(),
});
export type ResultsPage = z.infer<typeof ResultsPage>;

/** A lower limit for `outputBase64`. */
export const InlineQuery = z.object({ inlineBytes: z.coerce.number().int().min(0).max(MAX_INLINE_OUTPUT_BYTES).optional() });
export type InlineQuery = z.infer<typeof InlineQuery>;

/** With a cursor, an append also waits briefly for results. */
export const AppendQuery = InlineQuery.extend({ cursor: z.string().optional() });
export const AppendAnswer = Appended.extend({ page: ResultsPage.optional() });

/**
 * A call of a job with `open.calls`. The client chooses `id`, and repeats the request until it has a result. A call runs again if its
 * worker is lost, if the job restarts, or if the response with its result is lost.
 */
export const WorkerCall = z.strictObject({ id: z.string().min(1).max(64), shard: NewShard, waitMs: ResultsQuery.shape.waitMs });
export type WorkerCall = z.infer<typeof WorkerCall>;

export const WorkerCallAnswer = z.strictObject({
  /** Absent while the call has not ended. Its `shard` may be a lease that has served other calls too. */
  result: FinishedShard.optional(),
  /** The result is that of a stored shard. Otherwise it is in `outputBase64`, and nowhere else. */
  stored: z.boolean(),
  /** The number of the job's shards. */
  shards: Count,
  waiting: ShardsWait.optional(),
});
export type WorkerCallAnswer = z.infer<typeof WorkerCallAnswer>;
