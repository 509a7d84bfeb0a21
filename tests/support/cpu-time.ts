import { readFileSync } from 'node:fs';

import { afterAll } from 'vitest';

/** Records each file's CPU time for scripts/testing/result-reporter.ts. */

const TICKS_PER_SECOND = 100;

/** Of this process and, on Linux, of the descendants that have ended and were waited for. */
function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  const fields = process.platform === 'linux' ? readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)?.split(' ') : undefined;
  return (user + system) / 1e6 + (Number(fields?.[13] ?? 0) + Number(fields?.[14] ?? 0)) / TICKS_PER_SECOND;
}

const before = cpuSeconds();
// oxlint-disable-next-line no-empty-pattern -- Vitest reads the fixtures of a hook from this pattern.
afterAll(({}, file) => void Object.assign(file.meta, { cpuSeconds: Number((cpuSeconds() - before).toFixed(2)) }));
