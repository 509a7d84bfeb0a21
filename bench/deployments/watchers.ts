import type { Deployment } from '#sdk/index.ts';

import { median } from '../benchmark.ts';

const WATCHERS = 1_000;

/**
 * The median delay until one of many watchers of a counter has its next state. It counts from the start of the call, which precedes the
 * commit, so it is an upper bound of the delay from the commit. Each watcher has a connection of its own.
 */
export async function measureWatchers(counters: Deployment, changes: number): Promise<{ watchDelayMs: number; watchLastDelayMs: number }> {
  const add = async (): Promise<unknown> => counters.call('counter', 'watched', 'add', 1);
  await add();
  const watches = Array.from({ length: WATCHERS }, () => counters.watch('counter', 'watched'));
  const delays: number[][] = [];
  try {
    await Promise.all(watches.map((watch) => watch.next()));
    for (let n = 0; n < changes; n++) {
      const arrivals = watches.map((watch) => watch.next().then(({ value }) => ({ value, at: performance.now() })));
      const started = performance.now();
      const [total, ...arrived] = await Promise.all([add(), ...arrivals]);
      if (arrived.some(({ value }) => value !== total)) throw new Error(`a watcher has another state than ${String(total)}`);
      delays.push(arrived.map(({ at }) => at - started));
    }
  } finally {
    await Promise.all(watches.map((watch) => watch.return()));
  }
  return { watchDelayMs: median(delays.flat()), watchLastDelayMs: median(delays.map((ofChange) => Math.max(...ofChange))) };
}
