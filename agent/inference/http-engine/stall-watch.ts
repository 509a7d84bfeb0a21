import { isRetryable } from '#contract/inference/generation-end.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { ServedError } from './http-client.ts';

/** After this much silence the server gets a probe. It comes before the five minutes that `tolerateSilence` allows one request. */
const SILENCE_MS = 240_000;
const PROBE_MS = 120_000;

/** Sends the smallest request of the sort that the server is working on. */
type Probe = (signal: AbortSignal) => Promise<unknown>;

/**
 * Detects a server that has requests and produces nothing, whatever its health route says. The silence adds up over requests that their
 * clients cancel. A server that is only slow still answers a probe of one token.
 */
export class StallWatch {
  /** The time of the last output for any request. */
  lastOutputAt = 0;
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #onStall: (reason: string) => void;
  /** The number of requests that wait for the server. */
  #waiting = 0;
  #silentMs = 0;
  #countedAt = 0;
  #timer: Cancellable | undefined;
  #probe: Probe | undefined;
  #endProbe: (() => void) | undefined;

  constructor(host: Pick<Host, 'clock' | 'scheduler'>, onStall: (reason: string) => void) {
    this.#host = host;
    this.#onStall = onStall;
  }

  async during<T>(probe: Probe, request: () => Promise<T>): Promise<T> {
    this.#probe = probe;
    this.#count(1);
    try {
      return await request();
    } finally {
      this.#count(-1);
      if (this.#waiting === 0) {
        this.#timer?.cancel();
        this.#timer = undefined;
      }
    }
  }

  /** Within `during`: the request waits for its consumer, and not for the server. */
  async paused(wait: Promise<void>): Promise<void> {
    this.#count(-1);
    await wait.finally(() => this.#count(1));
  }

  readonly onOutput = (): void => {
    this.lastOutputAt = this.#countedAt = this.#host.clock.now();
    this.#silentMs = 0;
    this.cancelProbe();
  };

  /** Call it when the engine ends, because a probe outlasts the requests. */
  cancelProbe(): void {
    this.#endProbe?.();
  }

  #count(change: number): void {
    const now = this.#host.clock.now();
    if (this.#waiting > 0) this.#silentMs += now - this.#countedAt;
    this.#countedAt = now;
    this.#waiting += change;
    if (this.#waiting === 0 || this.#timer !== undefined) return;
    if (this.#silentMs >= SILENCE_MS) this.#sendProbe();
    this.#timer = this.#host.scheduler.after(SILENCE_MS - this.#silentMs, () => {
      this.#timer = undefined;
      this.#count(0);
    });
  }

  #sendProbe(): void {
    const abort = new AbortController();
    const deadline = this.#host.scheduler.after(PROBE_MS, () => {
      end();
      this.#onStall(`the server has had requests and produced nothing for ${(SILENCE_MS + PROBE_MS) / 60_000} minutes`);
    });
    const end = (): void => {
      this.#endProbe = undefined;
      deadline.cancel();
      abort.abort();
    };
    this.#silentMs = 0;
    this.#endProbe = end;
    this.#probe?.(abort.signal).then(this.onOutput, (error: unknown) => {
      // A server that refuses the probe as invalid has shown nothing.
      if (error instanceof ServedError && !isRetryable(error.code)) end();
    });
  }
}
