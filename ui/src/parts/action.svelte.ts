import type { ProblemJson } from '#contract/api/live.ts';

import { asProblem } from '../live/problem.ts';

/** The state of something that the user started. */
export class Action {
  busy = $state(false);
  /** Why the last run failed; show it with Problem.svelte. */
  problem = $state.raw<ProblemJson | null>(null);

  /** Resolves to whether `work` succeeded, and never rejects. While a run is in progress, another one is ignored. */
  async run(work: () => unknown): Promise<boolean> {
    if (this.busy) return false;
    this.busy = true;
    this.problem = null;
    try {
      await work();
      return true;
    } catch (error) {
      this.problem = asProblem(error, { code: 'INTERNAL', message: error instanceof Error ? error.message : 'The action failed.' });
      return false;
    } finally {
      this.busy = false;
    }
  }

  clear(): void {
    this.problem = null;
  }
}
