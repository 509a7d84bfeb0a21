import type { Scheduler } from '#runtime/actor/host.ts';

export interface Repeating {
  /** Waits for a step that is in progress. @throws what a step has thrown */
  stop(): Promise<void>;
}

/** Runs `step` after `firstMs`, and then again after the delay that it returns. `failed` is called if it throws, which ends the repetition. */
export function repeat(scheduler: Pick<Scheduler, 'after'>, firstMs: number, step: () => Promise<number>, failed: () => void): Repeating {
  let running: Promise<void> | undefined;
  let isStopped = false;
  function run(): void {
    running = step().then((nextMs) => {
      if (!isStopped) timer = scheduler.after(nextMs, run);
    });
    running.catch(failed);
  }
  let timer = scheduler.after(firstMs, run);
  return {
    async stop() {
      isStopped = true;
      timer.cancel();
      await running;
    },
  };
}
