import type { HistoryEntry, JobInterruptions } from '#contract/api/live.ts';
import type { AttemptState } from '#contract/jobs/job-states.ts';
import type { Fence } from '#contract/primitives.ts';

/** An event in a shard's history: an attempt started or ended, or a vote was refused. */
export interface HistoryRow extends Omit<HistoryEntry, 'shard' | 'deviceName'> {
  readonly index: number;
  readonly fence: Fence;
  /** `leased` is the start of an attempt. Every other state is the way in which it ended. */
  readonly event: AttemptState | 'vote refused';
}

export interface HistoryQuery {
  /** Null: all shards. */
  readonly index: number | null;
  readonly limit: number;
  /** Only failures: omits leases, counted votes and attempts that were no longer needed. */
  readonly trouble: boolean;
}

/** An unfinished shard with a memory limit above the default. */
export interface GrownShard {
  readonly index: number;
  readonly memoryMiB: number;
  readonly isWaiting: boolean;
  /** The fence of the shard's last attempt that was released or has failed. */
  readonly fence: Fence;
}

export interface HistoryMethods {
  grownShards(job: string): Promise<readonly GrownShard[]>;
  /** The most recent events, newest first. */
  historyOf(job: string, query: HistoryQuery): Promise<readonly HistoryRow[]>;
  /** Null if each attempt of the job has run undisturbed. */
  countInterruptions(job: string): Promise<JobInterruptions | null>;
}

/** The events that are not failures. */
export const NORMAL_EVENTS: readonly HistoryRow['event'][] = ['leased', 'voted'];
/** The reasons for releasing an attempt that is redundant or has not started. They do not count as failures. */
export const NOT_NEEDED = 'its shard was settled without it';
export const RECLAIMED = 'it was taken back before it started';
export const OVERTAKEN = 'another attempt of its shard will finish first';
export const GAVE_WAY = 'it was a spare copy, and other work needed its machine';
export const NORMAL_REASONS: readonly (string | null)[] = [NOT_NEEDED, RECLAIMED, OVERTAKEN, GAVE_WAY];
/** The reason of a leased attempt while it is displaced. */
export const DISPLACED = 'it made room for other work, or its job was paused';
