import type { ProcessTree } from '#agent/sandbox/process-tree.ts';

import type { RunningProcess } from '../driver.ts';
import type { TimeLimit } from '../time-limit.ts';

/** Freezes a process tree while the attempt is paused or a checkpoint is being saved, and stops the time limit meanwhile. */
export interface SuspendableProcess extends RunningProcess {
  isPaused(): boolean;
  /** Freezes the tree until the returned function is called, whatever `resume` says. */
  hold(): () => void;
  /** Sets the tree whose program has just started, or null when it has ended. A pause before that takes effect then. */
  attach(tree: ProcessTree | null): void;
}

export function createSuspension(time: TimeLimit): SuspendableProcess {
  let tree: ProcessTree | null = null;
  let isPaused = false;
  let holds = 0;

  function apply(): void {
    const isFrozen = isPaused || holds > 0;
    if (isFrozen) tree?.freeze();
    else tree?.thaw();
    if (isFrozen || tree === null) time.stop();
    else time.run();
  }

  return {
    pause() {
      isPaused = true;
      apply();
    },
    resume() {
      isPaused = false;
      apply();
    },
    isPaused: () => isPaused,
    sample: async () => tree?.sample(true),
    sandbox: () => tree,
    hold() {
      holds += 1;
      apply();
      return () => {
        holds -= 1;
        apply();
      };
    },
    attach(attached) {
      tree = attached;
      apply();
    },
  };
}
