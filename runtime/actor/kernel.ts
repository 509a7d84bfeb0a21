import type { CrashReport } from './crash-report.ts';
import type { DeadLetters } from './dead-letters.ts';
import type { Dispatcher } from './dispatcher.ts';
import type { Host } from './host.ts';
import type { TimerWheel } from './timer-wheel.ts';
import type { Tracing } from './tracing.ts';

/** What all actors of one system share. */
export interface Kernel {
  readonly host: Host;
  readonly dispatcher: Dispatcher;
  readonly wheel: TimerWheel;
  readonly deadLetters: DeadLetters;
  /** The number of all tells and asks, and of the messages that were handled by actors which have ended. */
  readonly counts: { sent: number; handledByEnded: number };
  readonly tracing: Tracing | null;
  report(crash: CrashReport): void;
  /** Called when the root's restart limit is reached, which no supervisor can handle. */
  giveUp(error: unknown): void;
}
