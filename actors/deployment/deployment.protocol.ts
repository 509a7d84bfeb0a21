import type { LimitsChange, Retried, WatchedState } from '#contract/api/deployments.ts';
import type { Outcome } from '#contract/deployments/turns.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { ErrorCode } from '#runtime/errors.ts';
import type { EntityName, MessageRow, VersionRow } from '#store/deployments.ts';

export interface ClientCall {
  readonly message: string;
  /** An encoded value. */
  readonly payload: string;
  /** Stands for a structured clone, whose bytes may differ when a client repeats its call. */
  readonly payloadDigest?: string | undefined;
  /** The client also reads structured clones. */
  readonly isExact?: true | undefined;
  readonly key: string | null;
  readonly isForced?: true | undefined;
}

/** `rejected`: the call was not admitted. */
export type CallResult = Outcome | { readonly type: 'rejected'; readonly code: ErrorCode; readonly message: string };

export interface CallOrder extends EntityName {
  readonly calls: readonly ClientCall[];
  readonly timeoutMs: number;
  /** The id of the caller's API key. No call is admitted if it has been revoked. */
  readonly keyId?: string | undefined;
}

/** Asks for the streamed values (parts) of the call with this key: those of `run` from the index `from`, or all parts of a later run. */
export interface PartsOrder extends EntityName {
  readonly key: string;
  readonly run: string | null;
  readonly from: number;
  readonly waitMs: number;
}

/** `run` names one run of the turn, and is null before its first part. `first` is higher than was asked for if parts were dropped. */
export interface PartsPage {
  readonly run: string | null;
  readonly first: number;
  readonly values: readonly string[];
}

/** Asks for an entity's committed state, and waits while that has the version `known`. */
export interface WatchOrder extends EntityName {
  readonly known: string | null;
  readonly waitMs: number;
}

/** `state` is null if it has not changed. `owner` is the person to whom the deployment belongs. */
export interface WatchPage {
  readonly state: WatchedState | null;
  readonly owner: string;
}

export type QueuedMessage = Pick<MessageRow, 'message' | 'payload' | 'crashes'> & { readonly number?: number };

export interface DeploymentStatus {
  readonly queued: number;
  readonly workers: readonly { readonly job: string; readonly version: number; readonly device: string | null; readonly waits: boolean }[];
  /** Why the last worker could not be started, or why turns are postponed. */
  readonly problem: string | null;
}

/** `force` retries a message, and lets its next try differ from the earlier ones. */
export type Resolution = 'retry' | 'force' | 'discard';

/** The number of the last message that was looked at, and the entities whose later messages must not overtake one that found no room. */
export interface RetryPosition {
  readonly after: number;
  readonly full: readonly string[];
}

export type VersionOrder = Pick<
  VersionRow,
  'id' | 'spec' | 'copyOf' | 'retryForSeconds' | 'skipTrial' | 'options' | 'optionsBy' | 'createdBy' | 'owner' | 'keyId'
>;

/** Asks that change something are answered after their commit. */
export const DeploymentProtocol = protocol('deployment', {
  /** The results of the first calls: all of them, unless the time is over or the answer would be too large. */
  call: ask<CallOrder, readonly CallResult[]>(),
  /** A long poll beside `call`. */
  parts: ask<PartsOrder, PartsPage>(),
  watch: ask<WatchOrder, WatchPage>(),
  /** Adds a version, which takes over once a worker has loaded it. */
  deploy: ask<VersionOrder>(),
  /** Gives all versions another owner, and the key with which they call models. */
  handOver: ask<Required<Pick<VersionRow, 'owner' | 'keyId'>>>(),
  /** Resolves when all the deployment's rows and jobs are gone. */
  remove: ask(),
  removeEntity: ask<EntityName>(),
  /** Queues a message that was set aside after repeated crashes again, or discards it or one that is being retried. */
  resolve: ask<{ readonly number: number; readonly action: Resolution }>(),
  /** Queues a page of such messages again. `next` is null after the last page. */
  retryPage: ask<RetryPosition, Retried & { readonly next: RetryPosition | null }>(),
  setLimits: ask<LimitsChange>(),
  status: ask<void, DeploymentStatus>(),
  /** The length of each mailbox, and its first `shown` messages. */
  mailboxes: ask<
    { readonly entities: readonly EntityName[]; readonly shown: number },
    readonly { readonly queued: number; readonly first: readonly QueuedMessage[] }[]
  >(),
  /** From itself: processes the pending timers, reports and calls. */
  work: tell(),
});
export type DeploymentRef = Ref<typeof DeploymentProtocol>;

/** The deployments of this coordinator's partitions. */
export const DeploymentsProtocol = protocol('deployments', {
  /** Without `start`, null for a deployment that has no actor. */
  find: ask<{ readonly id: string; readonly start: boolean }, DeploymentRef | null>(),
  gained: ask<ReadonlyMap<number, number>>(),
  released: ask<readonly number[]>(),
  /** After a database outage the outcome of the last commits is unknown, so every deployment is read again. */
  reload: tell(),
});
export type DeploymentsRef = Ref<typeof DeploymentsProtocol>;

/** The asks of a deployment's actor, on whichever coordinator owns it. */
export type DeploymentRoutes = (id: string) => Omit<Pick<DeploymentRef, keyof (typeof DeploymentProtocol)['messages']>, 'work'>;
