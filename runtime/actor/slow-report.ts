import type { Cell } from './cell.ts';
import type { Activity } from './crash-report.ts';

/** Code of an actor held the thread for longer than 50 ms: nothing else ran meanwhile, no other actor, socket or timer. */
export interface SlowReport {
  readonly ms: number;
  /**
   * How many messages were handled in that time. Above 1 any of them may be the slow one, so the report names nobody. Then messages are timed
   * one by one, until none has been slow for five minutes: the next slow one is named.
   */
  readonly among: number;
  /** Whose code it was. */
  readonly path?: string;
  readonly protocol?: string;
  readonly activity?: Activity;
  /** Which message it was, if it was one. */
  readonly message?: string;
}

export function slowReportOf(last: Cell, among: number, ms: number): SlowReport {
  if (among > 1) return { ms, among };
  const message = last.latestMessage;
  return {
    ms,
    among,
    path: last.path,
    protocol: last.spec.actor.protocol.name,
    activity: message === undefined ? (last.life?.activity ?? 'cleanup') : 'message',
    ...(message === undefined ? {} : { message }),
  };
}
