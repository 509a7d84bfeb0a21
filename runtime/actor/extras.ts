import type { Delay } from './delay.ts';
import type { Ending } from './phase.ts';
import type { Recorder } from './recorder.ts';
import type { Turn } from './runner.ts';
import type { Supervised, Supervisor } from './supervisor.ts';
import type { Watch } from './watch.ts';

/** What most actors never need. It is made when one does, which keeps the others small. */
export interface Extras<Cell extends Supervised<Cell>> {
  name: string | null;
  restarts: number;
  lastError: unknown;
  /** Why it ends for good, unless that was its own wish. */
  ending: Ending | null;
  watchers: Set<Watch> | null;
  supervisor: Supervisor<Cell> | null;
  /** Somebody else wants the incarnation to end: what it does until then is no failure. */
  ordered: boolean;
  waiters: (() => void)[] | null;
  /** What its system lane has to run. */
  lane: Turn[] | null;
  deadline: Delay | null;
  /** When its supervisor starts it again, by the monotonic clock. */
  restartsAt: number | null;
  /** Set aside by its handlers, the oldest first. */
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
