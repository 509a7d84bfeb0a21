import type { OldJobsPreview } from '#contract/api/upkeep/old-jobs.ts';
import { GridError } from '#runtime/errors.ts';

/** One tenant, or else all but those in `except`. */
export interface TenantScope {
  readonly tenant?: string | undefined;
  readonly except?: readonly string[];
}

export interface OldJobs extends TenantScope {
  /** Wall clock, ms. */
  readonly finishedBefore: number;
  /** Present if a user asks, and not the retention period. It leaves out the grid's own jobs, and with `by` those of other people. */
  readonly request?: { readonly by?: string | undefined };
}

export type DeletionPreview = Omit<OldJobsPreview, 'finishedBefore'>;

export type FinishedJobs = { readonly ids: readonly string[] } | (OldJobs & { readonly limit: number });

/** How many jobs to delete at once. */
export const JOBS_PER_TRANSACTION = 200;
/** The interval of the check that reads everything. */
export const FULL_CHECK_MS = 30 * 86_400_000;

/** The bookkeeping with which measurements and sweeps do not read the history. Each call is a short step, and any coordinator may make it. */
export interface StorageCountMethods {
  /** Adds some of what has ended, or was deleted, to the tenants' totals. Returns false if nothing is left. */
  countStorage(at: number): Promise<boolean>;
  /** Marks the counted objects in a page, which `findUnwanted` then skips. Start with '', and pass each result until it is null. */
  holdObjects(after: string): Promise<string | null>;
  /** A step of the full check, which corrects all counts and marks. Start with '', and pass each result until it is null. */
  checkStorage(position: string): Promise<string | null>;
  /** Sets the time of the next full check, if one is due or the caller `hasChecked`. Returns whether it has. */
  takeFullCheck(at: number, nextAt: number, hasChecked: boolean): Promise<boolean>;
}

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
export interface RetentionMethods extends StorageCountMethods {
  /** Deletes jobs, orders machines to erase their data, and returns their ids. Skips locked jobs and those that another job needs. */
  deleteJobs(which: FinishedJobs, at: number): Promise<readonly string[]>;
  /** The number of these jobs that can be deleted, and about how many bytes only they have. */
  previewDeletion(which: OldJobs, signal?: AbortSignal): Promise<DeletionPreview>;
  /** The id of a job that prevents this one's deletion: an unfinished one that needs it, or its retry. Null if there is none. */
  neededBy(job: string): Promise<string | null>;
  /**
   * Deletes some dependent rows of deleted jobs, at most `shards` shards. Returns false if nothing is left. With `only`, it deletes
   * just the shards of those jobs, with their inputs, outputs and logs.
   */
  clearDeleted(shards: number, only?: readonly string[]): Promise<boolean>;
  /** Deletes records older than these times (wall clock, ms) in small batches, and returns their numbers. A dry run only counts them. */
  pruneInferenceRecords(before: InferenceRecords, dryRun: boolean, scope?: TenantScope): Promise<InferenceRecords>;
}

/** The id of a deleted job cannot be reused: its shards may still exist, and its entry in the manifest log is permanent. */
export function idOfDeleted(id: string): GridError {
  return new GridError('CONFLICT', `the id ${id} belongs to a deleted job`, { path: 'id', fix: 'use a fresh random UUID' });
}
