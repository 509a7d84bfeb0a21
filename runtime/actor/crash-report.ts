/** What an actor was doing. */
export type Activity = 'start' | 'message' | 'timer' | 'watch' | 'pipe' | 'cleanup' | 'supervision' | 'link' | 'inspection';

/** The supervisor's decision: restart the actor (perhaps with others), let it stop, or escalate because the restart limit was reached. */
export type CrashOutcome = 'restart' | 'stop' | 'escalate';

export interface CrashReport {
  readonly path: string;
  readonly protocol: string;
  readonly error: unknown;
  readonly activity: Activity;
  /** Which message was being handled. */
  readonly message?: string;
  readonly outcome: CrashOutcome;
  /** Restarts by this actor's supervisor within its period, this one included. */
  readonly restartsInPeriod: number;
  /** The delay before the restart. */
  readonly delayMs?: number;
  /** Milliseconds since 1970. */
  readonly at: number;
}
