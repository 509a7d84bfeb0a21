import { z } from 'zod';

import { ShardFailure } from '../jobs/failure.ts';
import { recordBytes, WatchRecord } from './watch-record.ts';
import { Bytes, Fence, INLINE_LIMIT, ObjectRef, Sha256 } from '../primitives.ts';

/** What an agent reports about an attempt besides its result: logs, progress and resource usage. None of it is signed. */

/** How many bytes from the start and from the end of each stream of an attempt are kept. */
export const LOG_HEAD_BYTES = 512 * 1024;
export const LOG_TAIL_BYTES = 512 * 1024;

/** How many of its last bytes the log shows of a stdout that is also the result. Modules write binary data. */
export const RESULT_LOG_BYTES = { process: 64 * 1024, wasm: 4 * 1024, kernel: 0 } as const;

export const LogStream = z.enum(['stdout', 'stderr']);
export type LogStream = z.infer<typeof LogStream>;

/** `offset` is the position in the stream. It skips the bytes that the agent omitted. */
export const LogChunk = z.strictObject({
  stream: LogStream,
  offset: z.number().int().nonnegative(),
  bytes: Bytes.refine(({ length }) => length > 0 && length <= Math.max(LOG_HEAD_BYTES, LOG_TAIL_BYTES)),
});
export type LogChunk = z.infer<typeof LogChunk>;

/**
 * What a driver measured of a finished attempt. `ShardReport` shows every field to those who can see the job. Null: not known, such as the
 * exit code of a process that was killed.
 */
export const AttemptUsage = z.object({
  exitCode: z.number().int().min(0).max(255).nullable(),
  seconds: z.number().nonnegative().max(1e9).nullable(),
  peakMemoryBytes: z.number().int().nonnegative().nullable(),
});
export type AttemptUsage = z.infer<typeof AttemptUsage>;
export type PartialUsage = { [Name in keyof AttemptUsage]?: AttemptUsage[Name] | undefined };

/** Each field of `AttemptUsage`, and no other: from `source`, else from `fallback`, else null. */
export function usageOf(source: PartialUsage | null | undefined, fallback?: PartialUsage): AttemptUsage {
  const names = Object.keys(AttemptUsage.shape) as (keyof AttemptUsage)[];
  return Object.fromEntries(names.map((name) => [name, source?.[name] ?? fallback?.[name] ?? null])) as AttemptUsage;
}

export const MAX_WARNING_LENGTH = 2_000;

/**
 * How the result of a successful command differs from what it would leave on the user's machine. A job shows the first of each code.
 *
 * - `temporary`: it left results in /tmp.
 * - `outside`: a captured command left files outside its working directory.
 * - `checkpoint`: its checkpoint directory stayed empty.
 * - `caches`: it wrote to caches, which are left out. The job shows this as a note.
 * - `logged`: a note that is also in the shard's stderr.
 */
export const ShardWarning = z.object({
  code: z.enum(['temporary', 'outside', 'checkpoint', 'caches', 'logged']),
  text: z.string().max(MAX_WARNING_LENGTH),
});
export type ShardWarning = z.infer<typeof ShardWarning>;

/** How often the agent measures a running command. */
export const SAMPLE_EVERY_MS = 2_000;

/** `cores`: the CPU time since the last sample, divided by the time that has passed. Null if it is not known. */
export const ResourceSample = z.object({ cores: z.number().nonnegative().nullable(), memoryBytes: z.number().nonnegative() });
export type ResourceSample = z.infer<typeof ResourceSample>;

export const AttemptReportMessage = z.strictObject({
  type: z.literal('attemptReport'),
  fence: Fence,
  logs: z.array(LogChunk).max(4),
  /** The share of its work that the program says is done. */
  progress: z.number().min(0).max(1).optional(),
  sample: ResourceSample.optional(),
  /** Present in the last report of an attempt. */
  usage: AttemptUsage.optional(),
  /** In the last report of a failed attempt: the uploaded file set of what it left, or its stdout (`ShardFailure.keptStdout`). */
  failedFiles: ObjectRef.optional(),
  /** In the last report of a successful attempt. A vote in an agent's journal may have codes of an earlier release. */
  warnings: z.array(ShardWarning).max(16).optional().catch(undefined),
  /** If the command asked for it. Before the last report, it is partial. An invalid record is left out, and does not end the session. */
  record: WatchRecord.optional().catch(undefined),
});
export type AttemptReportMessage = z.infer<typeof AttemptReportMessage>;

/** A record with more `recordBytes` does not travel with a vote. */
export const VOTE_RECORD_BYTES = 32 * 1024;

/** The only report of an attempt. It is stored in the commit of its vote. */
export const VoteReport = z.strictObject({
  ...AttemptReportMessage.pick({ progress: true, usage: true }).shape,
  logs: z.array(LogChunk.refine(({ bytes }) => bytes.length <= INLINE_LIMIT)).max(4),
  /** `logs` lacks stdout, because that is the output. */
  stdoutIsOutput: z.literal(true).optional(),
  record: WatchRecord.refine((record) => recordBytes(record) <= VOTE_RECORD_BYTES)
    .optional()
    .catch(undefined),
});

/** Who caused a failure. A fault of the machine does not count toward the shard's attempts. */
export const Fault = z.enum(['program', 'machine']);
export type Fault = z.infer<typeof Fault>;

/**
 * What the coordinator acts on when an attempt has failed. The failure's `reason` is only for people.
 *
 * - `transfer`: the grid or its object store did not serve a download or an upload.
 * - `stale-epoch`: the agent has seen a higher epoch than that of the lease.
 * - `damaged-object`: the downloaded `object` does not have its hash.
 * - `other`: anything else.
 */
export const FailureCause = z.object({
  code: z.enum(['transfer', 'stale-epoch', 'damaged-object', 'other']),
  object: Sha256.optional(),
  /** Stored with the attempt. An invalid value is left out, and does not end the session. */
  failure: ShardFailure.optional().catch(undefined),
});
export type FailureCause = z.infer<typeof FailureCause>;
