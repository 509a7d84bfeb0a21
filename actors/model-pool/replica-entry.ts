import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { ReplicaPlacement } from '#contract/inference/replica-placement.ts';
import type { SavedUse } from '#contract/inference/saved-states.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import type { MemoryClaimant, MemoryObstacle, EvictionTerms } from '#actors/services/scheduling/memory-rule.ts';

import type { ReplicaArrival } from './arrival.ts';
import type { ServingDevice } from './model-pool.protocol.ts';
import { RETRY_MS, type Replica } from './model-pool.state.ts';
import { WarmPrompts } from './warm-prompts.ts';

/** The delay before a replica whose host crashed is reloaded. It doubles with each crash, and resets after a long run. */
const CRASH_RETRY_MS = 250;
const STABLE_MS = 600_000;

/** The assumed sequences of a replica that reports no number. */
const ASSUMED_SEQUENCES = 16;

export type ReplicaEntry = Replica & {
  readonly ref: DeviceRef;
  warm: WarmPrompts;
  /** The running tasks that take no sequence, and do not count as `active`. */
  vocabularyTasks: number;
  /** The parallel sequences that its agent reported when it became ready. */
  sequences?: number | undefined;
  cpuBytes?: number | undefined;
  /** The main memory of its saved conversations. */
  savedBytes?: number | undefined;
  placement?: ReplicaPlacement | undefined;
  /** The progress of its last load. */
  arrival: ReplicaArrival;
  /** The bytes of the file that it has downloaded or loaded, as last reported. */
  doneBytes?: number | undefined;
  /** The device reports that it has the file, so it needs no download. */
  hasFile: boolean;
  crashes: number;
  usedAt: number;
  /** When its last load was ordered or started, and when its last request of normal priority ended. */
  loadingAt: number;
  requestedAt: number;
  residencyEndsAt: number;
  /** The device has reported on its last load. */
  isStarted?: boolean;
  /** The work for which the replica was last loaded. */
  claimant?: MemoryClaimant | undefined;
  /** What occupies the memory that the replica needs. The load was refused if the replica is `failed`, and waits if it is `loading`. */
  hold?: MemoryObstacle | undefined;
  /** The replica is drained only until its machine has cooled down. */
  coolsDown: boolean;
  /** Set if a job runs the replica's server. `sequences` is the number of requests that the server takes. */
  server?: { readonly job: string; readonly sequences: number; readonly idleMs: number; readonly stop: () => void };
  /** Set if the device is only the head of a split replica. Its pipeline then maintains the entry. */
  readonly split?: {
    /** The devices of all its stages. */
    devices: readonly string[];
    readonly unload: () => void;
    tell?: (terms: EvictionTerms) => void;
  };
};

/** Unloads a replica so that the work `to` gets its memory, or calls `refuse` if the replica may stay. */
export type GiveWay = (entry: ReplicaEntry, to: MemoryClaimant | undefined, refuse: () => void) => void;

/** A replica that is not loaded. `serving` is undefined for a device that has not reported its condition. */
export function newEntry(
  { device, ref, capacity = ASSUMED_SEQUENCES }: Pick<ReplicaEntry, 'device' | 'ref'> & { readonly capacity?: number | undefined },
  serving: ServingDevice | undefined,
  arrival: ReplicaArrival,
): ReplicaEntry {
  const { draining = false, avoided = false, coolsDown = false } = serving ?? {};
  return {
    device,
    ref,
    capacity,
    state: 'offered',
    memoryBytes: 0,
    engine: null,
    active: 0,
    vocabularyTasks: 0,
    failedAt: 0,
    retryMs: RETRY_MS,
    reason: '',
    draining,
    avoided,
    coolsDown,
    retiring: false,
    crashes: 0,
    usedAt: 0,
    hasFile: false,
    arrival,
    loadingAt: 0,
    requestedAt: -Infinity,
    residencyEndsAt: 0,
    warm: new WarmPrompts(Number.isFinite(capacity) ? capacity : ASSUMED_SEQUENCES),
  };
}

/** Marks a replica as failed. Returns whether to reload it after `retryMs`; one that crashes repeatedly is loaded only on demand. */
export function markFailed(entry: ReplicaEntry, reason: string, now: number): boolean {
  const crashed = entry.state === 'ready';
  const before = now - entry.failedAt < STABLE_MS ? entry.crashes : 0;
  entry.crashes = crashed ? before + 1 : 0;
  entry.failedAt = now;
  entry.retryMs = crashed ? backoffMs(entry.crashes, { minMs: CRASH_RETRY_MS, maxMs: RETRY_MS }) : RETRY_MS;
  entry.reason = reason;
  const again = isWanted(entry) && entry.retryMs < RETRY_MS;
  entry.state = 'failed';
  return again;
}

/** Applies a device's report on the saved conversations of its replica, if it has one. */
export function recordSaved(entry: ReplicaEntry | undefined, { bytes, capacity }: SavedUse): void {
  if (entry === undefined) return;
  entry.savedBytes = bytes;
  entry.warm.saves(capacity);
}

export function isLoadPending({ state }: Pick<ReplicaEntry, 'state'>): boolean {
  return state === 'loading' || state === 'downloading';
}

/** Whether the replica is downloading or loading, and does not wait for memory. */
export function isLoadRunning(entry: ReplicaEntry): boolean {
  return isLoadPending(entry) && entry.hold === undefined;
}

/**
 * The arriving replicas for which requests should wait. A late replica is not worth waiting for, unless a second one is on its way too:
 * then the machine is not the cause.
 */
export function awaitedOf(replicas: readonly ReplicaEntry[], now: number): ReplicaEntry[] {
  const coming = replicas.filter(isLoadRunning);
  return coming.length > 1 ? coming : coming.filter(({ arrival }) => !arrival.isLate(now));
}

/** Whether the replica is ready, and neither draining nor surplus. */
export function isWanted({ state, draining, retiring }: ReplicaEntry): boolean {
  return state === 'ready' && !draining && !retiring;
}
