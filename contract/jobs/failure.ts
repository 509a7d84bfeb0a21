import { z } from 'zod';

/** Why a shard or a job has failed, for programs. The `reason` beside it says the same for people. */

/** The names of `limits` in a job spec. */
const LimitName = z.enum(['memoryMiB', 'timeoutSeconds', 'outputMiB', 'processes', 'scratchMiB']);
export type LimitName = z.infer<typeof LimitName>;

export const MAX_FAILURE_TEXT = 2000;
const Text = z.string().max(MAX_FAILURE_TEXT);

/** The cause of a shard's failure, which the agent reports but does not sign. Every failed attempt is stored with one. */
export const ShardFailure = z.object({
  /**
   * - `exit`, `signal`: the program ended with a failing exit code, or by a signal.
   * - `limit`: it exceeded a limit of the job.
   * - `error`: its persistent worker replied with an error.
   * - `transfer`, `damaged-object`: an object could not be transferred, or did not have its hash.
   */
  cause: z.enum(['exit', 'signal', 'limit', 'error', 'transfer', 'damaged-object', 'other']),
  /** What happened, without `worker`, `item` and `quote`. */
  message: Text,
  /** Present if a persistent worker failed: during its start-up, or while it had the shard. */
  worker: z.enum(['start', 'shard']).optional(),
  /** The number of the input item that the worker last reported working on. */
  item: z.uint32().optional(),
  /** With `exit`, unless the program was a WebAssembly module. */
  exitCode: z.int().optional(),
  signal: z.string().max(32).optional(),
  /** Present if the program never started: the system's error, such as `ENOENT`. */
  startError: z
    .string()
    .regex(/^\w{1,32}$/)
    .optional()
    .catch(undefined),
  /** The program that the machine lacks, or whose library it lacks, in a job without an environment. */
  missingProgram: z.string().max(200).optional().catch(undefined),
  /** With `transfer`: the object store lacks an object of the attempt, or a part of it. */
  isObjectMissing: z.literal(true).optional(),
  /**
   * The command succeeded, but its files exceeded a limit or could not be collected. The attempt has then stored its whole stdout instead of
   * its files, and the shard's report has that as its attachment.
   */
  keptStdout: z.literal(true).optional(),
  /**
   * The limit that was exceeded, and the value that is `needed`, if it is known. With another cause than `limit`, the program's output
   * suggests that it was reached.
   */
  limit: z.object({ name: LimitName, value: z.number(), needed: z.number().optional() }).optional(),
  /** The program's last lines, joined into one. Its log has them with their line breaks. */
  quote: z.object({ stream: z.enum(['stdout', 'stderr']), text: Text }).optional(),
});
export type ShardFailure = z.infer<typeof ShardFailure>;

export const JobFailure = z.object({
  /** The job's reason, up to the text of a program that it quotes. */
  message: z.string(),
  /** The shard that the reason names. */
  shard: z.number().int().optional(),
});
export type JobFailure = z.infer<typeof JobFailure>;
