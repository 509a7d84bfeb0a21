import { untrack } from 'svelte';

import type { ProblemJson } from '#contract/api/live.ts';

import { type Poll, poll } from '../live/poll.ts';
import { useSession } from './context.ts';

export interface Polled<T> {
  /** The last response; null before the first. It stays while requests fail, and until new arguments have a response. */
  readonly value: T | null;
  readonly problem: ProblemJson | null;
  refresh(): void;
}

/**
 * Polls a route of `session.http` while the component exists, and at once when the values of `args` change; null suspends it. Call it while
 * the component initialises.
 */
export function usePolled<A extends unknown[], T>(
  route: (...args: A) => Promise<T>,
  args: () => [...A] | null,
  everyMs?: number,
): Polled<T> {
  const { timing } = useSession();
  const key = $derived(JSON.stringify(args()));
  let value = $state.raw<T | null>(null);
  let problem = $state.raw<ProblemJson | null>(null);
  let polling: Poll | undefined;

  $effect(() => {
    const given = key === 'null' ? null : untrack(args);
    if (given === null) return;
    polling = poll(timing, {
      request: () => route(...given),
      everyMs,
      onValue(next) {
        value = next;
        problem = null;
      },
      onProblem: (next) => (problem = next),
    });
    return () => polling?.close();
  });

  return {
    get value() {
      return value;
    },
    get problem() {
      return problem;
    },
    refresh: () => polling?.refresh(),
  };
}
