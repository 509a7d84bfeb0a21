import { readFileSync, writeFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';

import type { Cancellable, Scheduler } from '#runtime/actor/host.ts';

const PRIORITY = constants.priority.PRIORITY_BELOW_NORMAL;
const ASK_AGAIN_MS = 150;

/**
 * Whoever else computes on this machine goes first. To be called right after the start: threads keep the priority that they began with.
 *
 * @param pid of a process that leads a session of its own
 */
export function giveWay(pid: number | undefined): void {
  if (pid === undefined) return;
  try {
    setPriority(pid, PRIORITY);
  } catch {
    // It has ended already.
  }
  lowerSession(pid);
}

/** The session alone, and until it is so: Linux takes one such wish in a tenth of a second, of all users together. */
export function sessionGivesWay(scheduler: Pick<Scheduler, 'after'>, pid: number): Cancellable {
  let timer: Cancellable | undefined;
  function ask(): void {
    if (!lowerSession(pid)) timer = scheduler.after(ASK_AGAIN_MS, ask);
  }
  ask();
  return { cancel: () => timer?.cancel() };
}

/**
 * Desktops share the processors among sessions first, and heed priorities only within each (`man 7 sched`, autogroup). False: it has to be asked for
 * again.
 */
function lowerSession(pid: number): boolean {
  const file = `/proc/${pid}/autogroup`;
  try {
    if (!readFileSync(file, 'utf8').endsWith(` nice ${PRIORITY}\n`)) writeFileSync(file, String(PRIORITY));
    return true;
  } catch (error) {
    // Else it has ended, or this system does no such thing.
    return !(error instanceof Error && 'code' in error && error.code === 'EAGAIN');
  }
}
