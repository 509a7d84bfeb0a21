import type { Host } from '#runtime/actor/host.ts';

/** A host for an actor system, with a hook at the start of each slice: a period in which the dispatcher runs without yielding. */
export interface SlicedHost {
  readonly host: Host;
  /** Called at the start of each slice, that is at least once in 65,536 messages or 2 ms of work. One listener. */
  onSlice(listener: () => void): void;
}

/**
 * A slice begins when the idle dispatcher is woken or resumes after a yield, and both go through the scheduler. A frozen process therefore
 * handles at most the rest of one slice before the hook runs.
 */
export function sliceHost(host: Host): SlicedHost {
  let listener = (): void => undefined;
  const sliced =
    (run: () => void): (() => void) =>
    () => {
      listener();
      run();
    };
  return {
    host: {
      clock: host.clock,
      random: () => host.random(),
      scheduler: {
        microtask: (run) => host.scheduler.microtask(sliced(run)),
        yieldThen: (run) => host.scheduler.yieldThen(sliced(run)),
        after: (ms, run) => host.scheduler.after(ms, run),
      },
    },
    onSlice(callback) {
      listener = callback;
    },
  };
}
