import type { CrashReport } from './crash-report.ts';
import type { DeadLetters } from './dead-letters.ts';
import type { Dispatcher, Runnable } from './dispatcher.ts';
import type { Host } from './host.ts';
import type { TimerWheel } from './timer-wheel.ts';
import type { Tracing } from './tracing.ts';

/** What all actors of one system share. */
export interface Kernel {
  readonly host: Host;
  readonly dispatcher: Dispatcher<Kernel>;
  readonly wheel: TimerWheel;
  readonly deadLetters: DeadLetters;
  /** What the actors that have ended had handled, and how many messages no actor took. */
  readonly retired: { handled: number; refused: number };
  /** The last turn in a system lane: whose, and how many messages it had handled by then. */
  readonly inLane: { cell: Runnable | null; handled: number };
  readonly tracing: Tracing | null;
  report(crash: CrashReport): void;
  /** The root's own restart limit was reached: there is no supervisor left to turn to. */
  giveUp(error: unknown): void;
}
