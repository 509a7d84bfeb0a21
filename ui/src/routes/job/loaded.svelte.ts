import { onDestroy, untrack } from 'svelte';

import type { ProblemJson } from '#contract/api/live.ts';

import { useSession } from '../../app/context.ts';
import { asProblem, isTransient, RETRY_MS } from '../../live/problem.ts';

const MIN_INTERVAL_MS = 250;

export interface Loaded<T> {
  /** The latest result, which may be that of an earlier key. */
  readonly value: T | null;
  readonly problem: ProblemJson | null;
}

/** Calls `load` whenever the key changes and is not null, one call at a time. It retries transient failures. */
export function loaded<T>(keyOf: () => string | null, load: () => Promise<T>): Loaded<T> {
  const { timing } = useSession();
  const key = $derived(keyOf());
  const state = { isBusy: false, isDue: false, isClosed: false };
  let value = $state.raw<T | null>(null);
  let problem = $state.raw<ProblemJson | null>(null);

  async function refresh(): Promise<void> {
    state.isDue = true;
    if (state.isBusy) return;
    state.isBusy = true;
    while (state.isDue && !state.isClosed && keyOf() !== null) {
      state.isDue = false;
      let pauseMs = MIN_INTERVAL_MS;
      try {
        value = await load();
        problem = null;
      } catch (error) {
        problem = asProblem(error, { code: 'INTERNAL', message: error instanceof Error ? error.message : 'The request failed.' });
        if (isTransient(problem)) {
          state.isDue = true;
          pauseMs = RETRY_MS;
        }
      }
      if (state.isDue) await new Promise<void>((resolve) => timing.after(pauseMs, resolve));
    }
    state.isBusy = false;
  }

  $effect(() => {
    if (key !== null) void untrack(refresh);
  });
  onDestroy(() => (state.isClosed = true));
  return {
    get value() {
      return value;
    },
    get problem() {
      return problem;
    },
  };
}
