import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

import { run } from '#agent/telemetry/run.ts';

const POLL_MS = 50;
/** Some init programs reap only every few seconds. */
const WITHIN_MS = 10_000;
/** The child outlives the shell, which would otherwise reap it itself. */
const LEAVE_ORPHAN = 'while kill -0 $$; do sleep 0.05; done >/dev/null 2>&1 & echo $!';

export const NOT_REAPED = {
  reason: 'zombie processes are not reaped here: after a few thousand sandboxes no process can be started any more',
  fix: 'start the container with an init: `docker run --init`, or tini in its image',
};

/**
 * Whether orphaned processes are reaped. In a container that is the job of its first process, and few programs do it. Each sandbox leaves
 * one orphan, and these would fill the process table.
 *
 * @param ref whether this process waits for the answer before it ends
 */
export async function areOrphansReaped({ withinMs = WITHIN_MS, ref = true } = {}): Promise<boolean> {
  const orphan = Number(await run('/bin/sh', ['-c', LEAVE_ORPHAN], withinMs));
  for (let waited = 0; waited < withinMs; waited += POLL_MS) {
    if (!isListed(orphan)) return true;
    await sleep(POLL_MS, undefined, { ref });
  }
  return false;
}

function isListed(pid: number): boolean {
  try {
    readFileSync(`/proc/${pid}/stat`);
    return true;
  } catch {
    return false;
  }
}
