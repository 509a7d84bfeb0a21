import { GridError } from '#runtime/errors.ts';

/** Jobs that are over: some that are named, or any that ended before a time (wall clock, ms), at most `limit` of them. */
export type FinishedJobs = { readonly ids: readonly string[] } | { readonly finishedBefore: number; readonly limit: number };

/** A number for each kind of thing that stays when models have answered. */
export interface Served {
  /** Answers that devices signed. */
  readonly answers: number;
  readonly usage: number;
  /** Batches that have ended, each with its results and their files. */
  readonly batches: number;
}

/**
 * Verbs that forget finished work.
 *
 * A job goes in two steps. Its own row goes first, in a short transaction: from then on there is no such job for anybody. What hung
 * below it, a million shards perhaps, is noted as left over and deleted in portions. Whoever dies in between leaves the note.
 *
 * A job that is made locks those that it needs, and one that is deleted is locked before it is looked at who needs it: either the
 * new job is seen, or it sees that the other one is gone.
 *
 * Two things stay for ever: what devices have earned, and the job's leaf in the log of manifests.
 */
export interface RetentionVerbs {
  /** Answers which of them were deleted: not those that an open job needs, nor those that somebody else holds at this moment. */
  deleteJobs(which: FinishedJobs): Promise<readonly string[]>;
  /** How many `deleteJobs` would find. */
  finishedJobs(finishedBefore: number): Promise<number>;
  /** An open job that needs this one; null when none does. */
  neededBy(job: string): Promise<string | null>;
  /** Deletes some of what hung below deleted jobs, `shards` shards at most. False when nothing is left. */
  clearDeleted(shards: number): Promise<boolean>;
  /** Deletes what is older than these times (wall clock, ms), a little at a time, and answers how much it was. A dry run deletes nothing. */
  forgetServed(before: Served, dryRun: boolean): Promise<Served>;
}

/** Its shards may still be there, and its place in the log of manifests is taken for ever. */
export function idOfDeleted(id: string): GridError {
  return new GridError('CONFLICT', `a job ${id} was deleted`, { path: 'id', fix: 'use a fresh random UUID' });
}
