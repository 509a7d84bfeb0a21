import type { Cancellable, Scheduler } from '#runtime/actor/host.ts';

import type { Runner } from './runner.ts';

export const IDLE_MS = 3_000;

/** Before a new runner starts, the oldest idle one is stopped if this many are idle. Each holds about 65 MiB. */
export const MAX_IDLE_AT_START = 4;

/** Keeps idle runners for further attempts. A runner is reused only under the key with which it was released. */
export interface RunnerPool {
  /** Returns the idle runner of this key that was used last, or else a new one. */
  acquire(key: string, start: () => Runner): Runner;
  release(key: string, runner: Runner): void;
  /** Stops all idle runners. */
  closeIdle(): Promise<void>;
  /** Stops all idle runners, and those that are released later. */
  close(): Promise<void>;
}

interface Idle {
  readonly key: string;
  readonly runner: Runner;
  readonly timer: Cancellable;
}

export function createRunnerPool(scheduler: Pick<Scheduler, 'after'>): RunnerPool {
  let idle: Idle[] = [];
  const stopping = new Set<Promise<void>>();
  let isClosed = false;

  function remove(entry: Idle): Runner {
    entry.timer.cancel();
    idle = idle.filter((each) => each !== entry);
    return entry.runner;
  }

  function stop(runner: Runner): void {
    const stopped = runner.stop().finally(() => stopping.delete(stopped));
    stopping.add(stopped);
  }

  async function closeIdle(): Promise<void> {
    for (const entry of idle) stop(remove(entry));
    await Promise.all(stopping);
  }

  return {
    acquire(key, start) {
      const warm = idle.findLast((each) => each.key === key && each.runner.isAlive);
      if (warm !== undefined) return remove(warm);
      const [oldest] = idle;
      if (oldest !== undefined && idle.length >= MAX_IDLE_AT_START) stop(remove(oldest));
      return start();
    },
    release(key, runner) {
      if (isClosed) return stop(runner);
      const entry: Idle = { key, runner, timer: scheduler.after(IDLE_MS, () => stop(remove(entry))) };
      idle.push(entry);
    },
    closeIdle,
    close() {
      isClosed = true;
      return closeIdle();
    },
  };
}
