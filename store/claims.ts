import type { ClassBy, MachineClasses } from '#contract/jobs/machine-class.ts';
import type { Fence } from '#contract/primitives.ts';

import type { QuotaRoom } from './quota.ts';

/** What placement asks of the store, and what it gets. */

/** A pending shard that placement may lease. `barred` are devices that hold a live attempt of it or have voted on it; for jobs whose
 * shards keep to one class of machines also those of others; and for jobs that go by belief their whole principals, devices in quarantine, and all but trusted ones where only those may decide. */
export interface Candidate {
  readonly shardId: number;
  readonly job: string;
  readonly partition: number;
  readonly index: number;
  readonly wanted: number;
  readonly priority: number;
  readonly barred: readonly string[];
  /** Others have voted on it: chosen by lot among the devices that may, so that nobody can tell who checks whom. */
  readonly again?: boolean;
  /** All its attempts run in one class of machines; absent when any may check each other. */
  readonly classBy?: ClassBy;
}

/** Jobs of one tenant, in the order in which their shards are looked at, and how many shards of them all. */
export interface Draw {
  readonly jobs: readonly string[];
  readonly limit: number;
}

export interface Assignment {
  readonly shardId: number;
  readonly device: string;
}

export interface Lease {
  readonly fence: Fence;
  readonly job: string;
  readonly partition: number;
  readonly shardId: number;
  readonly index: number;
  readonly device: string;
  /** Only of jobs whose shards keep to one class. */
  readonly machineClass?: string;
}

export interface ClaimRequest {
  /** Epochs of the partitions that the caller owns. Shards of other partitions are not seen. */
  readonly epochs: ReadonlyMap<number, number>;
  /**
   * Devices with a free slot: only shards that at least one of them may run are candidates. One that gets a slot free before `place` is called
   * may have shards of jobs that take any machine.
   */
  readonly devices: readonly string[];
  /** Classes of these devices. Who is not in it gets nothing of jobs whose shards keep to one. */
  readonly classes?: ReadonlyMap<string, MachineClasses> | undefined;
  readonly limit: number;
  /** Which shards are looked at. Left out: those of every running job, by priority and age. */
  readonly draws?: readonly Draw[];
  readonly at: number;
  /**
   * Pure and quick: runs between the two statements of the transaction. `rooms`: what tenants that have a quota may still have, by tenant;
   * what is more than that is not leased.
   */
  readonly place: (candidates: readonly Candidate[], rooms: ReadonlyMap<string, QuotaRoom>) => readonly Assignment[];
}
