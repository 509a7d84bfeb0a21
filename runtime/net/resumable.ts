import type { Cancellable } from '#runtime/actor/host.ts';
import { withRetries } from '#runtime/with-retries.ts';

import { BLOCK_BYTES } from './deflate-blocks.ts';
import type { LinkSpeed } from './link-speed.ts';
import { MeasuredDownload } from './measured-transfer.ts';
import type { Reply } from './node-request.ts';

/** Requests that are repeated after a failure, and the download that resumes after the last byte received. */

export interface RetryPolicy {
  readonly signal: AbortSignal;
  readonly after: (ms: number, run: () => void) => Cancellable;
  /** A try without progress for this long is aborted, because its connection may have died silently. */
  readonly stallMs: number;
  readonly stallMessage: (ms: number) => string;
  /** Resolves when the next try may start, or rejects to give up. `failures` counts the tries since the last progress, from 1. */
  readonly recover: (error: unknown, failures: number) => Promise<void>;
}

/** One try of a request. */
export class Try {
  /** Aborted with the policy's signal, or when the try has stalled. */
  readonly signal: AbortSignal;
  readonly #policy: RetryPolicy;
  readonly #stalled = new AbortController();
  /** Null after the end: a request body may still be read then, which must not restart the timer. */
  #timer: Cancellable | null = { cancel() {} };

  constructor(policy: RetryPolicy) {
    this.#policy = policy;
    this.signal = AbortSignal.any([policy.signal, this.#stalled.signal]);
    this.progressed();
  }

  /** Restarts the stall timer. */
  progressed(stallMs = this.#policy.stallMs): void {
    this.#timer?.cancel();
    this.#timer &&= this.#policy.after(stallMs, () => this.#stalled.abort(new Error(this.#policy.stallMessage(stallMs))));
  }

  /** Stops the stall timer until the next progress. */
  suspend(): void {
    this.#timer?.cancel();
  }

  end(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}

/** Repeats `work` from its start until it succeeds. @throws what `policy.recover` throws, or the reason of the policy's signal */
export function retryRequest<T>(policy: RetryPolicy, work: (currentTry: Try) => Promise<T>): Promise<T> {
  function tryOnce(): Promise<T> {
    const currentTry = new Try(policy);
    return work(currentTry).finally(() => currentTry.end());
  }
  return withRetries(tryOnce, (error, failures) => {
    policy.signal.throwIfAborted();
    return policy.recover(error, failures);
  });
}

/** The bytes from `start` up to, but not including, `end`. */
export interface Span {
  readonly start: number;
  readonly end: number;
  /** The size of the whole file, if it is known. */
  readonly size?: number | undefined;
}

/** Sends a GET with this `Range` header, which starts at the byte `from`, and with `headers`. It rejects unless the status is 200, 206 or 416. */
export type RangeRequest = (range: string, signal: AbortSignal, from: number, headers: Readonly<Record<string, string>>) => Promise<Reply>;

/**
 * Yields each byte of the span once. After a failure it requests the rest; if the server ignores the range, it skips what it has yielded.
 * The caller checks size and hash, because the file may be shorter or longer than `size`. The stall timer is stopped while the caller
 * handles a chunk.
 *
 * @param link the link to a coordinator, which compresses if that is slow
 * @throws as `retryRequest`
 */
export async function* download(
  policy: RetryPolicy,
  request: RangeRequest,
  { start, end, size }: Span,
  link?: LinkSpeed,
): AsyncGenerator<Uint8Array> {
  // A span that ends with the file has no limit, so that the caller notices a file that is too long.
  const limit = end === size ? Infinity : end;
  for (let next = start, failures = 0; next < end;) {
    const from = next;
    const currentTry = new Try(policy);
    let response: Reply | undefined;
    try {
      const measured = new MeasuredDownload(link, end - from);
      response = await request(`bytes=${from}-${end === size ? '' : end - 1}`, currentTry.signal, from, measured.headers);
      if (response.status === 416) return;
      let at = firstByteOf(response, from);
      // A server that ignores the range has a block that crosses its end.
      const maxBytes = end - at + (response.status === 206 || end === size ? 0 : BLOCK_BYTES);
      for await (const chunk of measured.read(response.headers, response.body ?? [], maxBytes, () => currentTry.progressed())) {
        const fresh = chunk.subarray(next - at, limit - at);
        at += chunk.length;
        if (fresh.length > 0) {
          next = next + fresh.length;
          failures = 0;
          currentTry.suspend();
          yield fresh;
        }
        // A response that ends with the span is read to its end, which keeps the connection open for the next request.
        if (at > limit) return;
        currentTry.progressed();
      }
      if (next === from) return;
    } catch (error) {
      currentTry.end();
      policy.signal.throwIfAborted();
      if (next < end) await policy.recover(error, (failures += 1));
    } finally {
      currentTry.end();
      await response?.body?.cancel().catch(() => {});
    }
  }
}

function firstByteOf({ status, headers }: Reply, wanted: number): number {
  if (status !== 206) return 0;
  if (headers.get('content-range')?.startsWith(`bytes ${wanted}-`) === true) return wanted;
  throw new Error('the server sends another range of the file than the requested one');
}

/** @throws the signal's reason as soon as it aborts */
export async function pause({ after, signal }: Pick<RetryPolicy, 'after' | 'signal'>, ms: number): Promise<void> {
  signal.throwIfAborted();
  await new Promise<void>((resolve) => {
    const timer = after(ms, done);
    function done(): void {
      timer.cancel();
      signal.removeEventListener('abort', done);
      resolve();
    }
    signal.addEventListener('abort', done);
  });
  signal.throwIfAborted();
}
