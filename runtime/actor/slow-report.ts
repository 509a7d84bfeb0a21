import type { Cell } from './cell.ts';
import type { Activity } from './crash-report.ts';
import type { Runner } from './runner.ts';

/** An actor's code blocked the thread for longer than 50 ms, during which no other actor, socket or timer ran. */
export interface SlowReport {
  readonly ms: number;
  /**
   * The number of messages handled in that time. If it is above 1, the report names no actor. Messages are then timed one by one until none
   * has been slow for five minutes, so that the next report names one.
   */
  readonly among: number;
  /** The path of the slow actor. */
  readonly path?: string;
  readonly protocol?: string;
  readonly activity?: Activity;
  /** Which message it was, if it was one. */
  readonly message?: string;
}

export function slowReportOf(last: Runner<Cell>, among: number, ms: number): SlowReport {
  if (among > 1) return { ms, among };
  const { owner, activity } = last;
  return {
    ms,
    among,
    path: owner.path,
    protocol: owner.spec.actor.protocol.name,
    activity,
    ...(activity === 'message' ? { message: last.latestMessage } : {}),
  };
}
