import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

import { run } from '#agent/telemetry/run.ts';

const LOOK_EVERY_MS = 50;
/** Some look only every few seconds. */
const WITHIN_MS = 10_000;

/** For whoever runs an agent where nobody does that. */
export const NOT_REAPED = {
  reason: 'nobody takes note of ended processes here: after some thousand attempts nothing can be started any more',
  fix: 'start the container with an init: `docker run --init`, or tini in its image',
};

/**
 * Whether somebody takes note of the end of processes whose parent is gone. In a container that is for its first process, and few programs do it. Each attempt leaves one
 * such process of bubblewrap's, and they would stay in the system's list until it is full and nothing can be started any more.
 *
 * @param ref whether this process waits for the answer before it ends
 */
export async function areOrphansReaped({ withinMs = WITHIN_MS, ref = true } = {}): Promise<boolean> {
  const orphan = Number(await run('/bin/sh', ['-c', 'sleep 0 & echo $!'], withinMs));
  for (let waited = 0; waited < withinMs; waited += LOOK_EVERY_MS) {
    if (!isListed(orphan)) return true;
    await sleep(LOOK_EVERY_MS, undefined, { ref });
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
