import { storeAnswered } from '#contract/agent/grid-fault.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import type { Cancellable } from '#runtime/actor/host.ts';

/** How an agent reaches objects: addresses may be relative to its grid. */
export interface Transfer {
  readonly gridUrl: string;
  readonly signal: AbortSignal;
  readonly after: (ms: number, run: () => void) => Cancellable;
  /** [0, 1) */
  readonly random: () => number;
}

/** The bytes were not the ones that were promised, or could not be had. Trying again would not help. */
export class TransferError extends Error {
  override readonly name = 'TransferError';
}

/** The store does not take the address. Each is good for a while only, and the grid gives a new one to whoever asks. */
export class AddressError extends TransferError {}

/** A connection on which nothing moves for this long is given up: a line can be dead without a word. */
const STALL_MS = 10_000;
/** Failures in a row, with nothing gained between them, that end a transfer: enough for a coordinator to start again. */
const TRIES = 8;
const BACKOFF = { minMs: 200, maxMs: 5_000, jitter: 0.5 };

/** Given to each try. */
export interface Try {
  /** Ends the try. */
  readonly signal: AbortSignal;
  /** To be called whenever bytes came: the next try goes on behind them. */
  readonly moved: () => void;
  /** To be called whenever bytes went out. The next try sends them again, so they gain nothing. `restMs`: how long nothing may move now. */
  readonly sent: (restMs?: number) => void;
}

/**
 * Makes a request, and again while the line or a starting server is to blame; work that is finished is not given up for a
 * cut cable. `attempt` must go on where the last one ended, or begin anew.
 *
 * @throws what `attempt` threw: at once when it is a TransferError or the signal is aborted, else after too many tries
 */
export async function persist(transfer: Transfer, attempt: (one: Try) => Promise<void>): Promise<void> {
  let failures = 0;
  for (;;) {
    const stalled = new AbortController();
    const stall = (ms: number): Cancellable => transfer.after(ms, () => stalled.abort(new Error(`nothing moved for ${ms} ms`)));
    let timer = stall(STALL_MS);
    let over = false;
    const sent = (restMs = STALL_MS): void => {
      // A body that is still being read when its answer has come moves nothing any more.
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
      if (error instanceof TransferError || transfer.signal.aborted || failures === TRIES) throw error;
    } finally {
      over = true;
      timer.cancel();
    }
    await pause(transfer, backoffMs(failures, BACKOFF, transfer.random));
  }
}

/** Ends early when the transfer is aborted; the next try then says so. */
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

/** What an answer means for the transfer: nothing when it is good, an error of the right kind when it is not. */
export async function expectOk(response: Response, what: string): Promise<void> {
  if (response.ok) return;
  // Garage reports an expired address with 400, other stores with 403.
  const isAddress = response.status === 400 ? (await response.text()).includes('Date is too old') : response.status === 403;
  if (!response.bodyUsed) await response.body?.cancel();
  const message = storeAnswered(what, response.status);
  if (response.status >= 500) throw new Error(message);
  throw isAddress ? new AddressError(message) : new TransferError(message);
}
