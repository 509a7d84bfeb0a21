import path from 'node:path';

import type { Clock } from '#runtime/actor/host.ts';

import { cacheReading } from './cached-reading.ts';
import { AWAY_AFTER_MS, byIdleness, hasRecentInput, type Owner } from './idleness.ts';
import type { Ask } from './run.ts';

/** `"HIDIdleTime" = 1234567890`, in nanoseconds. */
export function macIdleMs(text: string): number {
  const nanoseconds = /"HIDIdleTime" = (\d+)/.exec(text)?.[1];
  return nanoseconds === undefined ? -1 : Number(nanoseconds) / 1e6;
}

export function watchMacUser(clock: Clock, root: string, ask: Ask, sinceInput: (idleMs: number) => number): () => Promise<Owner> {
  const readInput = (): Promise<number> =>
    ask('ioreg', ['-c', 'IOHIDSystem', '-d', '4'])
      .then(macIdleMs)
      .then(sinceInput, () => -1);
  const idleMs = cacheReading(clock, readInput, (ms) => (ms < 0 ? 0 : AWAY_AFTER_MS - ms));
  const outputOf = (program: string, ...args: string[]): Promise<string> => ask(program, args).catch(() => '');
  return async () => {
    if (!(await outputOf('ioreg', '-n', 'Root', '-d', '1')).includes('"IOConsoleLocked" = Yes')) {
      const owner = byIdleness(await idleMs());
      if (owner !== 'away') return owner;
      if (/^\s*PreventUserIdleDisplaySleep\s+[1-9]/m.test(await outputOf('pmset', '-g', 'assertions'))) return 'present';
    }
    // A remote login ends with its host in parentheses.
    const logins = [...(await outputOf('who')).matchAll(/ (ttys\d+) .*\)\s*$/gm)];
    return logins.some(([, terminal = '']) => hasRecentInput(path.join(root, 'dev', terminal), clock.wall())) ? 'present' : 'away';
  };
}
