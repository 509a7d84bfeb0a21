/**
 * What the actor runtime needs from its environment: time, randomness and scheduling. `runtime/host.ts` is the real implementation, and
 * `runtime/simulation/virtual-host.ts` one with virtual time.
 */

export interface Clock {
  /** Monotonic milliseconds from an arbitrary start. For durations and deadlines. */
  now(): number;
  /** Wall-clock time in whole milliseconds since 1970. It may jump, so use it for records and never for deadlines. */
  wall(): number;
}

export interface Cancellable {
  cancel(): void;
}

export interface Scheduler {
  /** Runs the function after the code on the stack, before the event loop continues. */
  microtask(run: () => void): void;
  /** Runs the callback after the event loop has served its sockets and timers. */
  yieldThen(run: () => void): void;
  /** Runs it once, not before `ms` milliseconds have passed. Cancelling twice, or after it ran, does nothing. */
  after(ms: number, run: () => void): Cancellable;
}

export interface Host {
  /** For simulations of weeks: stretches the repeating timers of actors, such as heartbeats and polls, to this period. */
  readonly minPeriodMs?: number | undefined;
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  /** Uniform in [0, 1). Not for secrets. */
  random(): number;
}
