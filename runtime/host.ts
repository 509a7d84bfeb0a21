// Node's global of this name is a getter, which takes as long as the clock itself.
import { performance } from 'node:perf_hooks';

import type { Cancellable, Host } from '#runtime/actor/host.ts';

/** The longest delay that Node's timers take; a longer one would fire at once. */
const LONGEST_MS = 2 ** 31 - 1;

const SETTLED = Promise.resolve();

/** The real outside world: this process's clocks, event loop and random numbers. */
export function realHost(): Host {
  return {
    clock: { now: () => performance.now(), wall: () => Date.now() },
    scheduler: {
      microtask: (run) => {
        // The queue of `queueMicrotask`, without its async resource and its way through C++. What `run` throws ends the process all the same.
        void SETTLED.then(run);
      },
      yieldThen: (run) => {
        setImmediate(run);
      },
      after,
    },
    random: () => Math.random(),
  };
}

function after(ms: number, run: () => void): Cancellable {
  const end = performance.now() + ms;
  let timer: NodeJS.Timeout;
  const arm = (): void => {
    timer = setTimeout(ring, Math.min(Math.max(Math.ceil(end - performance.now()), 1), LONGEST_MS));
  };
  // Node counts whole milliseconds from the last full one: it can be early by nearly one.
  const ring = (): void => {
    if (performance.now() < end) arm();
    else run();
  };
  arm();
  return {
    cancel: () => {
      clearTimeout(timer);
    },
  };
}
