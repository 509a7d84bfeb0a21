import type { Timer } from '#runtime/actor/actor.ts';

import { LAST_CHECKPOINT_MS } from './preemption.ts';

/** In the last part of the grace period (at most half), running attempts are asked for a checkpoint, so that they can resume elsewhere. */
const CLOSING_MS = 10_000;

export interface DrainOptions {
  /** Monotonic, ms. */
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
  /** Attempts that run and votes that are not settled yet. */
  readonly unfinished: () => number;
  /** Whether a program saves its checkpoint on a signal. It is then asked early enough for its handler and the upload. */
  readonly hasHandler: () => boolean;
  /** Asks every attempt for a checkpoint. */
  readonly close: () => void;
  /** Hands every running attempt back to the grid. */
  readonly release: () => void;
  /** Called when no work is left. */
  readonly drained: () => void;
}

/** Drains this machine of its work. */
export interface Drain {
  /** Whether new work is refused. */
  readonly on: boolean;
  /** Whether an attempt should be released as soon as it has stored a checkpoint. */
  readonly closing: boolean;
  /** Starts the drain. On a repeated call the earlier deadline applies, and `drained` is reported again. */
  begin(graceMs: number): void;
  /** Accepts work again. */
  end(): void;
  /** Call when an attempt or a vote has finished. */
  check(): void;
}

/**
 * working ──drain──▶ finishing ──the last seconds of the grace──▶ closing ──the grace is over──▶ released ──nothing is left──▶ drained
 *
 * From `finishing` on, the machine is drained as soon as nothing is left. Unsettled votes are waited for without a limit, because they
 * are unfinished work. `undrain` returns to `working` from any state; released attempts stay released.
 */
export function createDrain({ now, after, unfinished, hasHandler, close, release, drained }: DrainOptions): Drain {
  let state: 'working' | 'finishing' | 'closing' | 'released' | 'drained' = 'working';
  let deadline = Number.POSITIVE_INFINITY;
  let timer: Timer | null = null;

  function check(): void {
    if (state === 'working' || state === 'drained' || unfinished() > 0) return;
    state = 'drained';
    timer?.cancel();
    drained();
  }

  function scheduleClosing(): void {
    const left = Math.max(0, deadline - now());
    state = 'finishing';
    const closingMs = hasHandler() ? Math.min(LAST_CHECKPOINT_MS, left) : Math.min(CLOSING_MS, left / 2);
    timer = after(left - closingMs, () => {
      state = 'closing';
      close();
      timer = after(Math.max(0, deadline - now()), () => {
        state = 'released';
        release();
        check();
      });
    });
  }

  return {
    get on() {
      return state !== 'working';
    },
    get closing() {
      return state === 'closing';
    },
    begin(graceMs) {
      timer?.cancel();
      deadline = Math.min(deadline, now() + graceMs);
      scheduleClosing();
      check();
    },
    end() {
      timer?.cancel();
      deadline = Number.POSITIVE_INFINITY;
      state = 'working';
    },
    check,
  };
}
