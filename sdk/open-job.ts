import type { JobDefinition } from './job-definition.ts';
import type { Job, ShardResult } from './job.ts';

/** A command whose shards are appended while it runs (docs/reference/open-jobs.md). */
export interface OpenJobDefinition extends Omit<JobDefinition, 'shards' | 'from' | 'outputs'> {
  /** The job is cancelled after this long without an `append` or a loop over `finished`. Default: 300. */
  readonly idleSeconds?: number;
}

export interface NewShard {
  /** The shard's standard input. */
  readonly input?: string | Uint8Array;
  /** Files in its working directory, by relative path. A file that many shards have is sent once to each machine. */
  readonly files?: Readonly<Record<string, Uint8Array>>;
}

export interface FinishedShard extends Omit<ShardResult, 'input' | 'entered' | 'files' | 'unverified'> {
  /** The last 64 KiB of its standard error. */
  readonly stderr: string;
}

/** Once the job is closed, the members of `Job` work as for any other. */
export interface OpenJob extends Job {
  /**
   * Adds shards after those of earlier calls, and resolves to the index of the first one when the grid has stored them. It waits while the
   * job has too many unfinished shards. After a failure, all later calls fail too.
   *
   * @throws GridError CONFLICT if the job is closed or has ended, BAD_REQUEST, TOO_LARGE
   */
  append(shards: readonly NewShard[]): Promise<number>;
  /**
   * Yields each shard once, as soon as it has finished, until the job has ended. `onWaiting` is told about once a second why no shard runs.
   *
   * @throws GridError CONFLICT after the last result if the job was cancelled, or has ended with unfinished shards
   */
  finished(options?: { readonly signal?: AbortSignal; readonly onWaiting?: (text: string) => void }): AsyncIterable<FinishedShard>;
  /** Ends the appending, after the earlier calls of `append`. It does not wait for the shards. */
  close(): Promise<void>;
}
