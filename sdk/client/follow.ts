import { setTimeout as sleep } from 'node:timers/promises';

import { GridError, isStoreUnavailable } from '#runtime/errors.ts';
import { withRetries } from '#runtime/with-retries.ts';

const FIRST_POLL_MS = 100;
const LONGEST_POLL_MS = 1_000;
/** How long the grid may be unreachable before polling fails. A coordinator that restarts is back within seconds. */
const MAX_OUTAGE_MS = 60_000;

export interface FollowListener<T> {
  /** Receives the result of every poll, including the last one. */
  readonly onProgress?: (state: T) => void;
  /** Called after each poll that the grid did not answer and that will be repeated. */
  readonly onUnreachable?: () => void;
}

export interface FollowOptions {
  readonly maxOutageMs?: number;
  /** Ends the polling, which then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Polls long-running work until it is over, and returns its last state. A restart of the coordinator does not end the polling.
 *
 * @throws what `poll` throws; a server error only after `maxOutageMs`, by default a minute, without a successful poll
 */
export async function follow<T>(
  poll: () => Promise<T>,
  isOver: (state: T) => boolean,
  listener: FollowListener<T> = {},
  { maxOutageMs = MAX_OUTAGE_MS, signal }: FollowOptions = {},
): Promise<T> {
  let lostAt: number | null = null;
  for (let pause = FIRST_POLL_MS; ; pause = Math.min(pause * 1.5, LONGEST_POLL_MS)) {
    signal?.throwIfAborted();
    try {
      const state = await poll();
      lostAt = null;
      listener.onProgress?.(state);
      if (isOver(state)) return state;
    } catch (error) {
      signal?.throwIfAborted();
      if (!(error instanceof GridError) || error.status < 500) throw error;
      lostAt ??= Date.now();
      if (Date.now() - lostAt > maxOutageMs) throw error;
      listener.onUnreachable?.();
    }
    await sleep(pause);
  }
}

/** Repeats one request through an outage of the grid, as `follow` does. */
export function retrying<T>(request: () => Promise<T>, signal?: AbortSignal, onUnreachable?: () => void): Promise<T> {
  return follow(request, () => true, { ...(onUnreachable && { onUnreachable }) }, { signal });
}

const MAX_RESTARTS = 5;
const LONGEST_RESTART_PAUSE_MS = 2_000;

export interface RestartOptions {
  /** A cheap request that succeeds once the grid is back. */
  readonly probe: () => Promise<unknown>;
  /** Whether the grid has answered before. If not, the address is probably wrong, and the request is not repeated. */
  readonly hasAnswered: () => boolean;
  readonly signal: AbortSignal | undefined;
  readonly onUnreachable: (() => void) | undefined;
}

/**
 * Repeats an idempotent request that is too expensive or too long for `retrying`: only if the grid was unavailable, once the grid answers
 * again, and as often as `restartWaiter` allows.
 */
export function throughRestarts<T>(request: () => Promise<T>, options: RestartOptions): Promise<T> {
  return withRetries(request, restartWaiter(options));
}

/**
 * Returns a function that waits until a failed request may be repeated. It takes the error and the number of failures in a row. It throws
 * that error if it is no outage, if the coordinator or its object store stays away for a minute, or after a few restarts of the coordinator.
 */
export function restartWaiter(options: RestartOptions): (cause: unknown, failures: number) => Promise<void> {
  const { probe, hasAnswered, signal, onUnreachable } = options;
  let storeLostAt: number | null = null;
  return async (cause, failures) => {
    if (failures === 1) storeLostAt = null;
    if (isStoreUnavailable(cause)) storeLostAt ??= Date.now();
    // The probe succeeds without the object store, so only the request itself can tell that the store is back.
    const awaitsStore = storeLostAt !== null && Date.now() - storeLostAt <= MAX_OUTAGE_MS;
    const isOutage = cause instanceof GridError && cause.status === 503 && hasAnswered();
    if (!isOutage || signal?.aborted === true || (failures > MAX_RESTARTS && !awaitsStore)) throw cause;
    if (awaitsStore) onUnreachable?.();
    // A coordinator answers the probe a moment before it owns any work.
    await sleep(Math.min(FIRST_POLL_MS * 2 ** (failures - 1), LONGEST_RESTART_PAUSE_MS));
    await retrying(probe, signal, onUnreachable).catch(() => Promise.reject(cause));
  };
}
