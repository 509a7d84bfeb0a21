import type { Context } from '#runtime/actor/actor.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';

/** Returns a function that schedules `run` after `ms` milliseconds, unless a run is already scheduled. */
export function singleTimer(context: Pick<Context<Protocol>, 'after'>, run: () => void): (ms: number) => void {
  let isScheduled = false;
  return (ms) => {
    if (isScheduled) return;
    isScheduled = true;
    context.after(ms, () => {
      isScheduled = false;
      run();
    });
  };
}
