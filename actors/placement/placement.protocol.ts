import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { MachineLedger } from '#actors/services/scheduling/machine-ledger.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { DeviceLedger } from '#contract/api/cluster-report.ts';
import type { InputSpace } from '#contract/data/job-sizes.ts';
import type { DeviceReason, Obstacle } from '#contract/jobs/why-pending.ts';
import type { Membership } from '#contract/pools/pool-rules.ts';
import type { Fence } from '#contract/primitives.ts';
import type { Context } from '#runtime/actor/actor.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { SingleAppend } from '#store/appended-shards.ts';
import type { JobRow } from '#store/rows.ts';
import type { Outlook } from '#actors/services/scheduling/wishes.ts';

import type { PlacedAttempt } from './lease.ts';
import type { OpenedJob } from './job-order.ts';
import type { BackoffPause } from './host-backoff.ts';
import type { MachineGroup } from './sharing/shares.ts';

/** Identifies the sending session. Messages from an older session of the same device are ignored. */
export interface SessionOf {
  readonly device: string;
  readonly sessionEpoch: number;
}

/**
 * How an attempt ended on its device. `unserved`: it failed because the device could not get an object from the grid. `programFailed`: the
 * agent reports that the program itself failed.
 */
export type AttemptOutcome = 'accepted' | 'failed' | 'programFailed' | 'unserved' | 'none';

/** The machines that a job avoids because of their failures. It replaces the job's earlier exclusion. */
export interface Exclusion {
  readonly job: string;
  /** By device: the end of its pause. Wall clock, ms. */
  readonly paused: ReadonlyMap<string, number>;
  /** By shard: the devices on which it has failed, and which may be at fault for that. */
  readonly failedOn: ReadonlyMap<number, readonly string[]>;
  /** The shards that only the `proven` devices may run. Those devices have completed a shard of the job. */
  readonly forProven: readonly number[];
  readonly proven: readonly string[];
}

export interface BlocksQuestion {
  readonly job: string;
  /** The index of the shard to explain, or null for any unassigned shard. */
  readonly shard: number | null;
  /** The devices that may not run the shard, with reasons. */
  readonly barred: ReadonlyMap<string, DeviceReason>;
  /** The only machine class that may run the shard, or null for any. */
  readonly machineClass: string | null;
}

/** What keeps the pending shards of a job from being placed. */
export interface Blocks {
  /** The number of connected devices that each reason blocks. */
  readonly reasons: ReadonlyMap<DeviceReason, number>;
  /** The number of devices that could take a shard now. */
  readonly eligible: number;
  readonly connected: readonly string[];
  readonly overQuota: boolean;
  /** Attempts per job, without displaced ones, on the suitable devices that are busy. */
  readonly holders: ReadonlyMap<string, number>;
  /** Descriptions of the loaded models whose memory would let a shard start. */
  readonly models?: readonly string[];
  /** By system: the idle devices that could take a shard if the job named their system. */
  readonly idleSystems?: ReadonlyMap<string, number>;
  /** The waiting jobs of all tenants that compete with this one, and come first. */
  readonly ahead?: readonly string[];
  /** Why no running work makes room. Empty if some will, and absent if no machine that could run the job is busy. */
  readonly obstacles?: readonly Obstacle[] | undefined;
  /** For a model server: the jobs behind the obstacle `callers`. */
  readonly callers?: readonly string[];
}

/** The attempts of a job. The `displaced` ones keep their `gpus`, but no `cores`. */
export interface JobUsage {
  readonly tenant: string;
  readonly person: string;
  running: number;
  cores: number;
  gpus: number;
  displaced: number;
}

export interface SharesReport {
  /** The id of one of the coordinator's devices, by which coordinators order themselves. */
  readonly rank: string | undefined;
  readonly groups: readonly MachineGroup[];
  /** The jobs for which the coordinator is making room. */
  readonly granted: readonly string[];
}

/**
 * Matches pending shards to free slots. Devices report their capacity in advance, so placement sends no query to an actor while a
 * transaction is open; it accounts for its own leases itself.
 */
export const PlacementProtocol = protocol('placement', {
  /** A session starts; a higher session epoch replaces the previous one. `held` are the attempts that it still has, which use capacity. */
  session: tell<
    SessionOf & {
      ref: DeviceRef;
      capabilities: Capabilities;
      vitals: Vitals;
      ledger: MachineLedger;
      draining: boolean;
      isBuilder?: boolean | undefined;
      trusted?: boolean;
      /** The principal of a temporary device. */
      source?: string;
      membership?: Membership;
      held: readonly PlacedAttempt[];
    }
  >(),
  withdraw: tell<SessionOf>(),
  /** An admin has changed the device, or the rules of the pools. */
  assigned: tell<SessionOf & { trusted: boolean; membership: Membership }>(),
  /** These attempts have their results, so their slots are free. `freed` reports the outcome once it is recorded. */
  vacated: tell<SessionOf & { fences: readonly Fence[] }>(),
  /** These attempts have ended. The outcome updates the device's backoff for their job and app. `isStopping`: they may still run. */
  freed: tell<SessionOf & { fences: readonly Fence[]; outcome: AttemptOutcome; isStopping?: true }>(),
  /** The agent confirms the end of an attempt that held counted resources. */
  stopped: tell<{ device: string; fence: Fence }>(),
  /** A device cannot take the inputs of this shard. Sent before its attempt is freed. */
  refused: tell<{ job: string; index: number; space: InputSpace }>(),
  /** The peak memory of attempts of a job that adapts its memory. Sent before their slots are refilled. */
  measured: tell<{ job: string; peaksMiB: readonly number[] }>(),
  /** Reports that an attempt's memory use has changed by a tenth, or that the attempt has stored a checkpoint. */
  progressed: tell<{ fence: Fence; usedMiB?: number; hasSaved?: true }>(),
  /** The MiB that each connected machine may give to one attempt of such a job. */
  memoryOffers: ask<Pick<JobRow, 'spec' | 'tenant'>, number[]>(),
  /** A heartbeat. */
  condition: tell<SessionOf & { vitals: Vitals | null; load: number }>(),
  /** While `on`, the device gets no new attempts. */
  hold: tell<SessionOf & { why: 'draining' | 'suspended'; on: boolean }>(),
  /** A job is running. Sent again after its actor restarts, and when its priority changes. */
  open: tell<OpenedJob>(),
  closed: tell<string>(),
  /** Suspends the attempts of a job that has been paused, until the next `open`. */
  suspendJob: ask<OpenedJob, { suspended: number; continuing: number }>(),
  /** Who uses this coordinator's machines. */
  shares: ask<void, SharesReport>(),
  jobUsage: ask<void, ReadonlyMap<string, JobUsage>>(),
  outlook: tell<Outlook>(),
  exclude: tell<Exclusion>(),
  /** The device has reconnected with attempts of the job. It gets no more until the job has recorded them and sent `adopted`. */
  returned: tell<{ job: string; device: string }>(),
  adopted: tell<{ job: string; device: string }>(),
  /** A shard of this job may need an attempt. */
  wake: tell<string>(),
  /** Like `wake`, for an attempt that was lost with its device or handed back: the claim does not wait to be batched. */
  lost: tell<string>(),
  /** Like `wake`, for shards that a waiting client has appended: if a slot is free, the claim does not wait to be batched. */
  appended: tell<string>(),
  /**
   * Stores and leases a shard that a client appends to a job whose other shards have all finished. False if a round would not lease just
   * that shard at once, or if the store has refused or failed. The caller then appends it as usual, which is idempotent.
   */
  appendLeased: ask<SingleAppend, boolean>(),
  /** Sent to itself, behind the queued messages, so that attempts that were lost together are replaced in one claim. */
  turnEnded: tell(),
  /** Weights or quotas of tenants were changed, or which devices are builders. */
  policiesChanged: tell(),
  /** The jobs and apps that a device is paused from, because they kept failing there. */
  pauses: ask<string, readonly BackoffPause[]>(),
  /** Ends the device's pauses for this app. */
  pardoned: tell<{ device: string; app: string }>(),
  /** The capacity and reservations of the connected devices. A device's id limits the list to it. */
  ledgers: ask<string | undefined, readonly DeviceLedger[]>(),
  /** The ledgers of all connected devices. Unlike `ledgers`, it fails if a coordinator does not reply. */
  completeLedgers: ask<void, readonly DeviceLedger[]>(),
  /** The number of attempts that the connected devices hold, for each running job. */
  attemptCounts: ask<void, ReadonlyMap<string, number>>(),
  /** The ids of the connected devices that may run such a job, and would have room if they ran nothing else. */
  suitableDevices: ask<Pick<JobRow, 'tenant' | 'spec'>, string[]>(),
  /** Null if this coordinator is not placing the job. */
  blocks: ask<BlocksQuestion, Blocks | null>(),
});
export type PlacementContext = Context<typeof PlacementProtocol>;
export type PlacementRef = Ref<typeof PlacementProtocol>;
/** The messages for the placement of all coordinators. */
export type GridPlacement = Pick<
  PlacementRef,
  | 'open'
  | 'closed'
  | 'suspendJob'
  | 'jobUsage'
  | 'outlook'
  | 'exclude'
  | 'suitableDevices'
  | 'adopted'
  | 'wake'
  | 'lost'
  | 'appended'
  | 'appendLeased'
  | 'policiesChanged'
  | 'pardoned'
  | 'pauses'
  | 'ledgers'
  | 'completeLedgers'
  | 'attemptCounts'
  | 'memoryOffers'
  | 'blocks'
>;
