import type { ErasureDetail } from '#contract/api/erasures.ts';
import type { AttemptResourceUse } from '#contract/api/history.ts';
import type { JobDescription } from '#contract/api/job-description.ts';
import type { JobSummary, SuspendedJob } from '#contract/api/live.ts';
import type { RetryChanges } from '#contract/api/retry.ts';
import type { ShardInput } from '#contract/api/shard-reports.ts';
import type { ExportedResults } from '#contract/data/buckets.ts';
import type { ExecRequest, ExecStarted } from '#contract/exec/exec.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';

import type { ExecSession } from './client/open-exec.ts';
import type { PortMapping } from './client/publish/port-mapping.ts';
import type { PublishedPorts, PublishOptions } from './client/publish/publish-ports.ts';
import type { AppliedChanges, ApplyOptions } from './client/sessions/apply-changes.ts';

/** Aborting stops the call, which then throws the signal's reason. The job keeps running. */
interface Abortable {
  readonly signal?: AbortSignal;
}

/** A part of what a shard's program wrote. */
export interface LogChunk {
  readonly shard: number;
  /** Later attempts have higher numbers. */
  readonly attempt: number;
  readonly stream: 'stdout' | 'stderr';
  /** The chunk may end within a line or a character. */
  readonly bytes: Uint8Array;
}

export interface ShardResult {
  readonly shard: number;
  /** The file, row or parameters that it worked on. */
  readonly input: ShardInput;
  /** Whether it has an accepted output. */
  readonly ok: boolean;
  readonly exitCode: number | null;
  /** A user has run a command in its sandbox, and may have changed the output. */
  readonly entered?: true;
  /** Why it has no output; null if `ok`. */
  readonly error: string | null;
  /** The failure as structured fields: the cause, and the signal, limit or item. Absent if no attempt has failed, or if `ok`. */
  readonly failure?: ShardFailure;
  /**
   * Its standard output, checked against the accepted SHA-256.
   *
   * @throws GridError CONFLICT unless `ok` or `failure.keptStdout`; BAD_REQUEST for a session, whose files `Job.download` fetches; HASH_MISMATCH
   */
  bytes(): Promise<Uint8Array>;
  /** The output, decoded as UTF-8. */
  text(): Promise<string>;
  /**
   * The contents of the files that it returned, and of the links to them, by path. They are all in memory. `Job.download` takes files of any
   * size, and also has other links, empty folders and permissions.
   *
   * @throws GridError CONFLICT unless `ok`; HASH_MISMATCH
   */
  files(): Promise<Map<string, Uint8Array>>;
  /** The part that differs between the votes of its quorum, which compares only stdout, or with `outputs` only the files. */
  readonly unverified?: 'files' | 'stdout';
}

export interface RetryOptions extends Pick<RetryChanges, 'limits' | 'resources' | 'out'> {
  /** Run only the shards without a result. The new job inherits the others. */
  readonly failed?: boolean;
  /** Use the present files of the working directory, the shared inputs and the shards. */
  readonly update?: boolean;
  /** The folder that the job's paths are relative to. Default: the current directory. */
  readonly cwd?: string;
  /** The job's working directory, if it is not `cwd`. */
  readonly workdir?: string;
  /** The id of the new job, a UUID. */
  readonly id?: string;
}

/** A handle of a submitted job. Calls that wait continue through an outage of the grid of up to a minute. */
export interface Job {
  readonly id: string;
  /** Files that were left out and likely mistakes, found while the job was packed. Empty for a handle from `jobs.get`. */
  readonly warnings: readonly string[];
  /**
   * Waits for the job's end, and says what its shards looked for that exists only on this machine. Each of the `warnings` means that a
   * result is not the local one. Unless this is called first, `results`, `stream`, `download` and `table` throw them as an error.
   */
  missed(options?: Abortable): Promise<{ readonly warnings: readonly string[]; readonly notes: readonly string[] }>;
  status(): Promise<JobSummary>;
  /** What the job was submitted with: its command, inputs, variables and limits. */
  describe(): Promise<JobDescription>;
  /** Yields the summary now and whenever it has changed. The last one is that of the ended job. */
  progress(options?: Abortable): AsyncIterable<JobSummary>;
  /** Resolves when the job has ended, whether its `state` is `done`, `failed` or `cancelled`. */
  wait(options?: Abortable): Promise<JobSummary>;
  /** What the programs have written so far, by shard. With `follow`, in the order of arrival until the job has ended. */
  logs(
    options?: Abortable & { readonly shard?: number; readonly stream?: 'stdout' | 'stderr'; readonly follow?: boolean },
  ): AsyncIterable<LogChunk>;
  /** Waits for the end, and returns one result for each shard in order, including failed shards. */
  results(options?: Abortable): Promise<ShardResult[]>;
  /**
   * Yields the same results while the job runs, each as soon as all earlier shards have ended. With `trust.maxError` they come at the end.
   *
   * @throws GridError CONFLICT after the last one, if a result was replaced after it had been yielded because its device was revoked
   */
  stream(options?: Abortable): AsyncIterable<ShardResult>;
  /**
   * Waits for the end, and writes the outputs and receipts to a folder as `corpgrid results --partial` does. `outputs` and `missing` count
   * shards.
   */
  download(folder: string, options?: Abortable): Promise<{ readonly folder: string; readonly outputs: number; readonly missing: number }>;
  /** Waits for the end, and writes the changes into a folder as `corpgrid results --apply` does. Check `conflicts` and `refused`. */
  apply(folder: string, options?: ApplyOptions): Promise<AppliedChanges>;
  /**
   * Waits for the end, and has the grid write the accepted results to `s3://BUCKET/PREFIX`. A repeated call writes only what is missing.
   * `prune` deletes the files that only earlier jobs wrote there.
   */
  export(prefix: string, options?: Abortable & { readonly prune?: boolean }): Promise<ExportedResults>;
  /**
   * Waits for the end, and returns each shard's parameters, outcome and result fields as `corpgrid results --table` does. A cell is the
   * text that the program wrote, or null.
   */
  table(options?: Abortable): Promise<{ readonly columns: string[]; readonly rows: Record<string, string | null>[] }>;
  /** Why a job with `cache` took no result from earlier jobs. Null if it took some, has no `cache`, or has not started. */
  whyNotReused(): Promise<string | null>;
  /** Waits for the end. @throws GridError NOT_FOUND if the job was cancelled or stopped by a failure, and so has none */
  receipts(options?: Abortable): Promise<Receipt[]>;
  /**
   * Waits for the end, and checks that each output of `results` has a valid receipt of this job. Throws like `receipts`.
   *
   * @param options.gridKey the grid's public key from a source that you trust. Default: the key that the coordinator reported.
   */
  verify(
    options?: Abortable & { readonly gridKey?: string },
  ): Promise<{ readonly ok: boolean; readonly problems: readonly string[]; readonly warnings: readonly string[] }>;
  /** Starts a command or a shell in a running shard's sandbox, which marks it as entered. @throws GridError CONFLICT; FORBIDDEN */
  exec(options?: ExecRequest): Promise<ExecSession & Omit<ExecStarted, 'session'>>;
  /** Makes ports of a shard available on 127.0.0.1, once it runs. This marks it as entered. @throws GridError CONFLICT; FORBIDDEN */
  publish(ports: readonly PortMapping[], options?: PublishOptions): Promise<PublishedPorts>;
  /** An interactive job (one with `publish`) first saves its files, and so ends a little later: use `wait` or `download`. */
  cancel(): Promise<JobSummary>;
  /** Starts no further shards. With `now` it also suspends the running ones, and `suspension` says how many. */
  pause(options?: { readonly now?: boolean }): Promise<JobSummary & Partial<Pick<SuspendedJob, 'suspension'>>>;
  resume(): Promise<JobSummary>;
  /** From -100 to 100, for the shards that have not started. @throws GridError CONFLICT if the job has ended */
  setPriority(priority: number): Promise<JobSummary>;
  /** Changes a session's time limit, counted from its start. @throws GridError CONFLICT for other jobs, and if that time has passed */
  setTimeLimit(seconds: number): Promise<JobSummary>;
  /** Stops a running shard and runs it again. That uses none of its retries. @throws GridError CONFLICT if it is not running */
  restartShard(shard: number): Promise<void>;
  /** The CPU and memory use over time of each running attempt of a command's shard. */
  resources(shard: number): Promise<AttemptResourceUse[]>;
  /**
   * Runs a job that failed or was cancelled again, as a new job. Its `warnings` say if the files in `cwd` differ from those that it runs
   * with.
   *
   * @throws GridError CONFLICT for a job in another state; BAD_REQUEST if `update` does not find the job's files in `cwd`
   */
  retry(options?: RetryOptions): Promise<Job>;
  /** Has the machines erase the job's data. The grid keeps the job and its results. @throws GridError CONFLICT if the job has not ended */
  erase(): Promise<ErasureDetail>;
  /** Deletes the job from the grid, and has the machines erase its data. @throws GridError CONFLICT if it has not ended, or is needed */
  delete(): Promise<void>;
}
