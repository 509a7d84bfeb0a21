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
  /** The number of messages that ended actors had handled, and of messages that no actor admitted. */
  readonly retired: { handled: number; refused: number };
  /** The actor whose system lane ran last, and how many messages it had handled by then. */
  readonly inLane: { cell: Runnable | null; handled: number };
  readonly tracing: Tracing | null;
  report(crash: CrashReport): void;
  /** Called when the root's restart limit is reached, which no supervisor can handle. */
  giveUp(error: unknown): void;
}
