import type { ClassBy, MachineClasses } from '#contract/jobs/machine-class.ts';

import type { AttemptKey } from './rows.ts';
import type { QuotaLevels } from './rules/quota.ts';

/** The request and the result of a claim, with which placement leases shards. */

/**
 * A shard that placement may lease. `barred` lists the devices that have a live attempt or a vote on it. If the job binds shards to a
 * machine class, it includes devices of other classes. If the job uses reputation, it includes the voters' whole principals, quarantined
 * devices, and untrusted devices when only a trusted one may decide.
 */
export interface Candidate {
  readonly shardId: number;
  readonly job: string;
  readonly partition: number;
  readonly index: number;
  /** The number of attempts that may be leased. */
  readonly wanted: number;
  readonly priority: number;
  readonly barred: readonly string[];
  /** The shard already has votes. Its next device is chosen at random, so that nobody can predict who checks whom. */
  readonly again?: boolean;
  /** All attempts of the shard run on one machine class; absent if any machines may check each other. */
  readonly classBy?: ClassBy;
  /**
   * The shard's lease would be a copy of the attempt with this `fence.seq`. `wanted` is then 0 if the job has reached its `maxParallel`.
   */
  readonly copyOf?: number;
  /** The shard's own memory limit. */
  readonly memoryMiB?: number;
}

/** Asks for one more copy of an attempt. `group` identifies the attempt and its copies: it is the original's `fence.seq`. */
export interface CopyRequest {
  readonly job: string;
  readonly shardId: number;
  readonly group: number;
  /** The expected number of leased attempts in the group. If it differs, another coordinator may have served the request. */
  readonly leased: number;
}

/** Jobs of one tenant in the order in which to scan them, and the maximum number of shards to take from them together. */
export interface Draw {
  readonly jobs: readonly string[];
  readonly limit: number;
}

export interface Assignment {
  readonly shardId: number;
  readonly device: string;
  /** The attempt waits in the device's queue for a slot. */
  readonly queued?: true;
}

export interface Lease extends AttemptKey {
  readonly partition: number;
  /** Set only if the job binds shards to a machine class. */
  readonly machineClass?: string;
  readonly copyOf?: number | undefined;
}

export interface ClaimRequest {
  /** The epochs of the partitions that the caller owns. Shards of other partitions are ignored. */
  readonly epochs: ReadonlyMap<number, number>;
  /**
   * The devices with a free slot. A shard is a candidate only if at least one of them may run it. A device whose slot becomes free before
   * `place` is called may still get shards of jobs that accept any machine.
   */
  readonly devices: readonly string[];
  /** The machine classes of these devices. A device without an entry gets no shards that are bound to a class. */
  readonly classes?: ReadonlyMap<string, MachineClasses> | undefined;
  readonly limit: number;
  /** Which jobs to scan. Default: every running job, by priority and age. */
  readonly draws?: readonly Draw[];
  /** The candidates are these shards, each named once, instead of those that need attempts. */
  readonly copies?: readonly CopyRequest[];
  readonly at: number;
  /**
   * Must be pure and fast, because it runs inside the transaction. `quotas` has all that limit the candidates; assignments
   * beyond them are not leased.
   */
  readonly place: (candidates: readonly Candidate[], quotas: QuotaLevels) => readonly Assignment[];
}
