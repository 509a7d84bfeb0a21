import type { Services } from '#actors/services.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import { withDatabaseRetry } from '#runtime/database/connection-errors.ts';
import { isStoreUnavailable } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';
import { withRetries } from '#runtime/with-retries.ts';

/** The number of tries while the database is unavailable: a few minutes in total. The caller then restarts from the stored state. */
export const DATABASE_TRIES = 100;
/** The minimum interval between warnings, because many callers may wait for the same store. */
const LOG_AGAIN_MS = 60_000;
const BACKOFF = { minMs: 250, maxMs: 5_000, jitter: 0.2 };

export interface RetryOptions {
  readonly host: Host;
  readonly log: Log;
  /** Aborted when the coordinator stops, which ends all retries. */
  readonly over: AbortSignal;
}

/**
 * Retries idempotent work while a dependency is unavailable: the database for a few minutes, and the object store indefinitely, because
 * objects are immutable and no state goes stale meanwhile.
 */
export function createRetrying({ host, log, over }: RetryOptions): Services['retrying'] {
  let loggedAt = Number.NEGATIVE_INFINITY;
  async function recover(error: unknown, failures: number): Promise<void> {
    if (!isStoreUnavailable(error) || over.aborted) throw error;
    if (host.clock.now() - loggedAt >= LOG_AGAIN_MS) {
      loggedAt = host.clock.now();
      log.warn({ error }, 'work waits for the object store');
    }
    const waitMs = backoffMs(failures, BACKOFF, () => host.random());
    await pause(host, waitMs);
  }
  return (work) => withRetries(() => withDatabaseRetry(work, { host, attempts: DATABASE_TRIES }), recover);
}
