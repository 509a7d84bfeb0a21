import type { Delay } from './delay.ts';
import type { Ending } from './phase.ts';
import type { Recorder } from './recorder.ts';
import type { Turn } from './runner.ts';
import type { Supervised, Supervisor } from './supervisor.ts';
import type { Watch } from './watch.ts';

/** Rarely used state. It is allocated on demand, which keeps most actors small. */
export interface Extras<Cell extends Supervised<Cell>> {
  name: string | null;
  restarts: number;
  lastError: unknown;
  /** Why the actor ends permanently, unless it stopped itself. */
  ending: Ending | null;
  watchers: Set<Watch> | null;
  supervisor: Supervisor<Cell> | null;
  /** The end of the incarnation was requested from outside, so an error until then is not a failure. */
  ordered: boolean;
  waiters: (() => void)[] | null;
  /** The callbacks queued in the system lane. */
  lane: Turn[] | null;
  deadline: Delay | null;
  /** The time of the next restart, on the monotonic clock. */
  restartsAt: number | null;
  /** The stashed messages, oldest first. */
  stash: { readonly code: number; readonly body: unknown }[] | null;
  snapshot: (() => unknown) | null;
  recorder: Recorder | null;
  forgetRecords: Delay | null;
}

export function noExtras<Cell extends Supervised<Cell>>(): Extras<Cell> {
  return {
    name: null,
    restarts: 0,
    lastError: undefined,
    ending: null,
    watchers: null,
    supervisor: null,
    ordered: false,
    waiters: null,
    lane: null,
    deadline: null,
    restartsAt: null,
    stash: null,
    snapshot: null,
    recorder: null,
    forgetRecords: null,
  };
}
