import type { Fence, ObjectRef } from '#contract/primitives.ts';

/** The latest checkpoint of one device for a shard. */
export interface CheckpointRow {
  readonly job: string;
  readonly index: number;
  readonly device: string;
  readonly fence: Fence;
  readonly object: ObjectRef;
  /** Present for the workspace of a session: its objects besides the change list. */
  readonly parts?: readonly ObjectRef[];
  readonly steps: number;
  readonly at: number;
}

/** The `recordedAt` of an object that only one thing refers to, such as a checkpoint. It is earlier than any real time. */
export const SINGLE_USER_TIME = 0;

/** Objects to delete, provided that nothing refers to them and nobody has needed them since `before`. */
export interface Unwanted {
  /** Wall clock, ms. An object that was needed at this time or later is kept. */
  readonly before: number;
  /** Includes the objects of deleted jobs, however recent, unless something has needed them after their job. */
  readonly withReleased?: boolean | undefined;
  readonly among: readonly string[];
}

export interface SweepStatus {
  /** Wall clock, ms: the end of the last complete sweep. */
  readonly lastAt: number | null;
  /** Why the last sweep has failed. */
  readonly problem: string | null;
}

/**
 * Methods for objects and checkpoints.
 *
 * An object's row records when it was last needed. A caller that is about to use or store an object first writes its row, and only then
 * checks that the bytes exist. The sweep locks the row, checks it again, deletes the bytes and then the row. So either the sweep sees that
 * the object is needed, or the caller waits for the sweep and then sees that the bytes are gone.
 */
export interface ObjectMethods {
  /** Marks the objects as needed now. They are stored already, or about to be. */
  recordObjects(objects: readonly ObjectRef[], at: number): Promise<void>;
  /** The given hashes that have a row. */
  objectsWithRows(hashes: readonly string[]): Promise<ReadonlySet<string>>;
  /** Adds rows, marked as needed now, for stored objects that have none. Returns the number of rows added. */
  adoptObjects(objects: readonly ObjectRef[], at: number): Promise<number>;
  /** The number and total size of the objects that a sweep would delete. */
  unwantedObjects(before: number, withReleased?: boolean): Promise<{ readonly objects: number; readonly bytes: number }>;
  /** The hashes of at most `limit` unused objects. It examines those that are not held. An object may be needed again by the time it returns. */
  findUnwanted(before: number, limit: number, withReleased?: boolean): Promise<readonly string[]>;
  /**
   * Deletes the given objects unless they are locked, or referenced by a job, a counted vote, a checkpoint of an unfinished job, a model or
   * a file. `remove` deletes the bytes while the rows are locked, and the rows are deleted afterwards. If it fails, all rows stay.
   */
  sweepObjects(what: Unwanted, remove: (objects: readonly ObjectRef[]) => Promise<void>): Promise<readonly ObjectRef[]>;
  /**
   * Records an object with a single user, such as a checkpoint. Such an object has no grace period before its deletion. Returns false if
   * the object already has a row; it is then shared.
   */
  recordOwnObject(object: ObjectRef): Promise<boolean>;
  /** Deletes a single-user object with `remove`, unless it has become shared. Returns whether it was deleted. */
  dropOwnObject(sha256: string, remove: () => Promise<unknown>): Promise<boolean>;
  /**
   * Deletes the checkpoints of deleted and finished jobs, except interactive sessions without a result. Returns their number, also in a dry
   * run.
   */
  pruneCheckpoints(dryRun: boolean): Promise<number>;
  /**
   * Leases the sweep to `holder` until `until`, if it is due (or requested `early`) and no other live coordinator holds it. `holder` is a
   * coordinator's id in the cluster. The current holder can call this again to extend its lease.
   */
  takeSweep(holder: string, now: { readonly at: number; readonly until: number; readonly early: boolean }): Promise<boolean>;
  /** Releases the sweep and schedules the next one, for any coordinator, at `dueAt`. */
  endSweep(holder: string, dueAt: number, ending?: { readonly at: number; readonly problem?: string | undefined }): Promise<void>;
  sweepStatus(): Promise<SweepStatus>;

  /**
   * Replaces the device's checkpoint for the shard. Returns false if the stored one is from a later lease or has at least as many steps.
   */
  saveCheckpoint(checkpoint: CheckpointRow, epoch: number): Promise<boolean>;
  checkpointsOf(job: string, index: number): Promise<readonly CheckpointRow[]>;
  /** Deletes a checkpoint so that no attempt resumes from it. */
  dropCheckpoint(job: string, epoch: number, index: number, sha256: string): Promise<void>;
}
