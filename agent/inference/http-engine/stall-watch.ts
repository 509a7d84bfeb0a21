import { isRetryable, type ServerSigns } from '#contract/inference/generation-end.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { type AnswerNames, ServedError } from './http-client.ts';

/** After this much silence the server gets a probe. Both times add up to the five minutes that `tolerateSilence` allows. */
const SILENCE_MS = 180_000;
const PROBE_MS = 120_000;
/** Other requests wait behind one that an earlier server had when it hung, so the probe comes sooner. */
const SUSPECT_SILENCE_MS = 10_000;
/** Only for a server that answers a probe, or reports progress, while it reads a long prompt. */
const SUSPECT_PROBE_MS = 50_000;

/** Sends the smallest request of the sort that the server is working on. */
type Probe = (signal: AbortSignal) => Promise<unknown>;

/** What the watch and the crash guard need of a completion or a task. */
export interface WatchedWork {
  readonly signal: AbortSignal;
  /** A server, perhaps on another machine, has hung with this request. */
  readonly followsHang?: true | undefined;
  /** Set if the request may have hung an earlier server. It is called once this server has shown that it still works. */
  readonly onCleared?: (() => void) | undefined;
  /** Receives each response or event of the server. */
  readonly onAnswer?: (answer: AnswerNames) => void;
  readonly onSigns?: (signs: ServerSigns) => void;
}

/**
 * Detects a server that has requests and produces nothing, whatever its health route says. The silence adds up over requests that their
 * clients cancel. A server that is only slow still answers a probe of one token.
 */
export class StallWatch {
  /** The time of the last output for any request. */
  lastOutputAt = 0;
  readonly #host: Pick<Host, 'clock' | 'scheduler'>;
  readonly #onStall: (reason: string) => void;
  readonly #suspectProbeMs: number;
  /** The number of requests that wait for the server. */
  #waiting = 0;
  #silentMs = 0;
  #countedAt = 0;
  #timer: Cancellable | undefined;
  #probe: Probe | undefined;
  #endProbe: (() => void) | undefined;
  #hasEnded = false;
  #onCleared: WatchedWork['onCleared'];

  /** @param mayBeSerial the server may work on one request at a time, and in silence */
  constructor(host: Pick<Host, 'clock' | 'scheduler'>, onStall: (reason: string) => void, mayBeSerial = true) {
    this.#suspectProbeMs = mayBeSerial ? SILENCE_MS + PROBE_MS - SUSPECT_SILENCE_MS : SUSPECT_PROBE_MS;
    this.#host = host;
    this.#onStall = onStall;
  }

  async during<T>(probe: Probe, request: () => Promise<T>, { signal, onCleared }: WatchedWork): Promise<T> {
    this.#probe = probe;
    if (onCleared !== undefined) {
      this.#onCleared = onCleared;
      this.#stopTimer();
    }
    this.#count(1);
    try {
      return await request();
    } finally {
      this.#count(-1);
      if (onCleared !== undefined && this.#onCleared === onCleared) {
        // A cancelled request may still hold the server.
        if (signal.aborted) this.#sendProbe(this.#suspectProbeMs, this.#suspectProbeMs);
        else this.#onCleared = undefined;
      }
      if (this.#waiting === 0) this.#stopTimer();
    }
  }

  /** Within `during`: the request waits for its consumer, and not for the server. */
  async paused(wait: Promise<void>): Promise<void> {
    this.#count(-1);
    await wait.finally(() => this.#count(1));
  }

  /** The server has done some work, such as a part of a prompt. */
  readonly onProgress = (): void => {
    this.lastOutputAt = this.#countedAt = this.#host.clock.now();
    this.#silentMs = 0;
    this.#endProbe?.();
  };

  readonly onOutput = (): void => {
    this.onProgress();
    this.#onCleared?.();
    this.#onCleared = undefined;
  };

  /** Call it when the engine ends, because a probe outlasts the requests. */
  cancelProbe(): void {
    this.#hasEnded = true;
    this.#endProbe?.();
  }

  #stopTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #count(change: number): void {
    const now = this.#host.clock.now();
    if (this.#waiting > 0) this.#silentMs += now - this.#countedAt;
    this.#countedAt = now;
    this.#waiting += change;
    if (this.#waiting === 0 || this.#timer !== undefined) return;
    const [silenceMs, probeMs] = this.#onCleared === undefined ? [SILENCE_MS, PROBE_MS] : [SUSPECT_SILENCE_MS, this.#suspectProbeMs];
    if (this.#silentMs >= silenceMs) this.#sendProbe(probeMs, silenceMs + probeMs);
    this.#timer = this.#host.scheduler.after(silenceMs - this.#silentMs, () => {
      this.#timer = undefined;
      this.#count(0);
    });
  }

  #sendProbe(probeMs: number, totalMs: number): void {
    this.#silentMs = 0;
    if (this.#endProbe !== undefined || this.#hasEnded) return;
    const abort = new AbortController();
    const deadline = this.#host.scheduler.after(probeMs, () => {
      this.cancelProbe();
      this.#onStall(`the server has had requests and produced nothing for ${totalMs / 1_000} s`);
    });
    const end = (): void => {
      this.#endProbe = undefined;
      deadline.cancel();
      abort.abort();
    };
    this.#endProbe = end;
    this.#probe?.(abort.signal).then(this.onOutput, (error: unknown) => {
      // A server that refuses the probe as invalid has shown nothing.
      if (error instanceof ServedError && !isRetryable(error.code)) {
        this.#onCleared = undefined;
        end();
      }
    });
  }
}
