import type { Cancellable } from '#runtime/actor/host.ts';

import type { DriverHost } from './driver.ts';

/** Measures the time in which an attempt runs. It starts stopped; `run` and `stop` may be repeated. */
export interface TimeLimit {
  run(): void;
  stop(): void;
  seconds(): number;
}

export function createTimeLimit({ clock, scheduler }: DriverHost, limitMs: number, passed: () => void): TimeLimit {
  let ranMs = 0;
  let running: { readonly since: number; readonly timer: Cancellable } | null = null;
  const elapsedMs = (): number => ranMs + (running === null ? 0 : clock.now() - running.since);
  return {
    run() {
      running ??= { since: clock.now(), timer: scheduler.after(Math.max(0, limitMs - ranMs), passed) };
    },
    stop() {
      ranMs = elapsedMs();
      running?.timer.cancel();
      running = null;
    },
    seconds: () => elapsedMs() / 1000,
  };
}
