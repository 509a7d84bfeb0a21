import type { Clock } from '#runtime/actor/host.ts';

/** The conditions under which an agent exits by itself. */
export interface EndConditions {
  /** The agent ends after this long without work. */
  readonly idleMs?: number | undefined;
  /** When the agent stops its work, in ms since 1970. */
  readonly at?: number | undefined;
  readonly end: (reason: string) => void;
}

/** The time for checkpoints and uploads at the end of a lifetime. */
const MARGIN = { share: 0.1, maxMs: 60_000 };

/** When an agent with this lifetime must stop its work. */
export function stopTime(startedAt: number, lifetimeMs: number): number {
  return Math.round(startedAt + lifetimeMs - Math.min(MARGIN.maxMs, MARGIN.share * lifetimeMs));
}

/** Returns a function to call regularly. `finished` counts all work so far, because short work may begin and end between two calls. */
export function watchEnding(
  { idleMs = Infinity, at = Infinity, end }: EndConditions,
  clock: Clock,
): (hasWork: boolean, finished: number) => void {
  let last: { readonly at: number; readonly finished: number } | undefined;
  let hasEnded = false;
  return (hasWork, finished) => {
    if (hasWork || last?.finished !== finished) last = { at: clock.now(), finished };
    const isOver = clock.wall() >= at;
    if (hasEnded || (!isOver && clock.now() - last.at < idleMs)) return;
    hasEnded = true;
    end(isOver ? 'its lifetime is over' : `it has had no work for ${idleMs / 1_000} s`);
  };
}
