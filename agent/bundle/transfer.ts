import type { FailureCause } from '#contract/agent/attempt-report.ts';
import { stalledFor, storeAnswered } from '#contract/agent/legacy/failure-texts.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import type { Cancellable } from '#runtime/actor/host.ts';

/** The context of an object transfer. URLs may be relative to `gridUrl`. */
export interface Transfer {
  readonly gridUrl: string;
  readonly signal: AbortSignal;
  readonly after: (ms: number, run: () => void) => Cancellable;
  /** [0, 1) */
  readonly random: () => number;
}

/** The object is corrupt or unavailable, and a retry would not help. */
export class TransferError extends Error {
  override readonly name = 'TransferError';
  /** What the coordinator is told if this ends an attempt. */
  readonly failure: FailureCause | undefined;

  constructor(message: string, options?: ErrorOptions & { readonly failure?: FailureCause }) {
    super(message, options);
    this.failure = options?.failure;
  }
}

/** Every try failed in the network or with a server error. The message is that of the last try. */
export class OutageError extends Error {}

/** The store refused the signed URL, which may have expired. The grid issues a new one on request. */
export class AddressError extends TransferError {}

/** A connection without progress for this long is aborted, because it may have died silently. */
const STALL_MS = 10_000;
/** The consecutive failures without progress that end a transfer: enough for a coordinator to restart. */
const TRIES = 8;
const BACKOFF = { minMs: 200, maxMs: 5_000, jitter: 0.5 };

/** Given to each try. */
export interface Try {
  /** Ends the try. */
  readonly signal: AbortSignal;
  /** Call whenever bytes were received. That is progress, because the next try resumes after them. */
  readonly moved: () => void;
  /** Call whenever bytes were sent. That is no progress, because a retry sends them again. `restMs`: the next stall timeout. */
  readonly sent: (restMs?: number) => void;
}

/**
 * Runs a request, and retries it after network and server errors, so that a brief outage does not waste finished work. `attempt` must
 * either resume where the last try ended or start over.
 *
 * @throws what `attempt` threw, for a TransferError or an aborted signal; OutageError after too many tries
 */
export async function persist(transfer: Transfer, attempt: (one: Try) => Promise<void>): Promise<void> {
  let failures = 0;
  for (;;) {
    const stalled = new AbortController();
    const stall = (ms: number): Cancellable => transfer.after(ms, () => stalled.abort(new Error(stalledFor(ms))));
    let timer = stall(STALL_MS);
    let over = false;
    const sent = (restMs = STALL_MS): void => {
      // A request body may still be read after the try has ended; that must not restart the timer.
      if (over) return;
      timer.cancel();
      timer = stall(restMs);
    };
    try {
      return await attempt({
        signal: AbortSignal.any([transfer.signal, stalled.signal]),
        sent,
        moved() {
          if (!over) failures = 0;
          sent();
        },
      });
    } catch (error) {
      failures += 1;
      if (error instanceof TransferError || transfer.signal.aborted) throw error;
      if (failures === TRIES) throw new OutageError(error instanceof Error ? error.message : String(error), { cause: error });
    } finally {
      over = true;
      timer.cancel();
    }
    await pause(transfer, backoffMs(failures, BACKOFF, transfer.random));
  }
}

/** Ends early when the transfer is aborted; the next try then throws. */
function pause({ after, signal }: Transfer, ms: number): Promise<void> {
  return new Promise((resolve) => {
    const timer = after(ms, done);
    function done(): void {
      timer.cancel();
      signal.removeEventListener('abort', done);
      resolve();
    }
    signal.addEventListener('abort', done);
  });
}

/** Throws for a failed response: a plain Error if it is worth retrying, and otherwise a TransferError. */
export async function expectOk(response: Response, what: string): Promise<void> {
  if (response.ok) return;
  // Garage reports an expired address with 400, other stores with 403.
  const isAddress = response.status === 400 ? (await response.text()).includes('Date is too old') : response.status === 403;
  if (!response.bodyUsed) await response.body?.cancel();
  const message = storeAnswered(what, response.status);
  if (response.status >= 500) throw new Error(message);
  throw new (isAddress ? AddressError : TransferError)(message, { failure: { code: 'transfer' } });
}
