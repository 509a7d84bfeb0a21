import { GridError } from '#runtime/errors.ts';

/** Selects finished jobs: by id, or at most `limit` of those that ended before a time (wall clock, ms). */
export type FinishedJobs = { readonly ids: readonly string[] } | { readonly finishedBefore: number; readonly limit: number };

/** One number for each kind of record that model requests leave behind. */
export interface InferenceRecords {
  /** Signed completions. */
  readonly answers: number;
  readonly usage: number;
  /** Finished batches, with their results and files. */
  readonly batches: number;
}

/**
 * Methods that delete finished work.
 *
 * A job is deleted in two steps. A short transaction deletes its own row and adds it to `deleted_jobs`; from then on the job does not
 * exist. Its dependent rows, perhaps a million shards, are then deleted in batches. The entry survives a crash in between.
 *
 * Creating a job locks the jobs that it needs, and deleting a job locks it before checking its dependents. So either the deletion sees the
 * new job, or the new job sees the deletion.
 *
 * Device reputations and the job's leaf in the manifest log are never deleted.
 */
export interface RetentionMethods {
  /** Deletes jobs, orders machines to erase their data, and returns their ids. Skips locked jobs and those that another job needs. */
  deleteJobs(which: FinishedJobs, at: number): Promise<readonly string[]>;
  /** The number of jobs that `deleteJobs` would delete for this time. */
  finishedJobs(finishedBefore: number): Promise<number>;
  /** The id of a job that prevents this one's deletion: an unfinished one that needs it, or its retry. Null if there is none. */
  neededBy(job: string): Promise<string | null>;
  /**
   * Deletes some dependent rows of deleted jobs, at most `shards` shards. Returns false if nothing is left. With `only`, it deletes
   * just the shards of those jobs, with their inputs, outputs and logs.
   */
  clearDeleted(shards: number, only?: readonly string[]): Promise<boolean>;
  /** Deletes records older than these times (wall clock, ms) in small batches, and returns their numbers. A dry run only counts them. */
  pruneInferenceRecords(before: InferenceRecords, dryRun: boolean): Promise<InferenceRecords>;
}

/** The id of a deleted job cannot be reused: its shards may still exist, and its entry in the manifest log is permanent. */
export function idOfDeleted(id: string): GridError {
  return new GridError('CONFLICT', `the id ${id} belongs to a deleted job`, { path: 'id', fix: 'use a fresh random UUID' });
}
