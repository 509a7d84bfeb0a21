import { readFileSync, writeFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';

import type { Cancellable, Scheduler } from '#runtime/actor/host.ts';

const PRIORITY = constants.priority.PRIORITY_BELOW_NORMAL;
const RETRY_MS = 150;

/**
 * Lowers the priority of a process, and of its session if it leads one (`detached`). Call it right after the start: threads keep the
 * priority that they started with.
 */
export function lowerPriority(pid: number | undefined): void {
  if (pid === undefined) return;
  try {
    setPriority(pid, PRIORITY);
  } catch {
    // The process has already exited.
  }
  lowerOwnSession(pid);
}

/** Lowers a session's priority only if the process leads it, because a shared one would stay lowered. Returns false to ask for a retry. */
function lowerOwnSession(pid: number): boolean {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const [, , , session] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return Number(session) !== pid || lowerSession(`/proc/${pid}`);
  } catch {
    // The process has ended, or the system has no /proc.
    return true;
  }
}

/** Lowers the priority of the session alone, with retries: Linux accepts one such change per 100 ms from all unprivileged users together. */
export function lowerSessionPriority(scheduler: Pick<Scheduler, 'after'>, pid: number): Cancellable {
  let timer: Cancellable | undefined;
  function ask(): void {
    if (!lowerOwnSession(pid)) timer = scheduler.after(RETRY_MS, ask);
  }
  ask();
  return { cancel: () => timer?.cancel() };
}

/**
 * Desktops divide CPU time among sessions first, and apply priorities only within each (`man 7 sched`, autogroup). Returns false if the
 * change must be retried.
 *
 * @param procFolder the folder in /proc of any process of the session
 */
export function lowerSession(procFolder: string, isLowest = false): boolean {
  const nice = isLowest ? constants.priority.PRIORITY_LOW : PRIORITY;
  const file = `${procFolder}/autogroup`;
  try {
    if (!readFileSync(file, 'utf8').endsWith(` nice ${nice}\n`)) writeFileSync(file, String(nice));
    return true;
  } catch (error) {
    // Any other error means that the process has ended or the system has no autogroups.
    return !(error instanceof Error && 'code' in error && error.code === 'EAGAIN');
  }
}
