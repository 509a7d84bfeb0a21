import { readFileSync } from 'node:fs';

import type { Cancellable, Scheduler } from '#runtime/actor/host.ts';
import { endFirst, ownBytes } from '#runtime/os/process-memory.ts';

const LOOK_EVERY_MS = 100;
/** Its stack, and what its loader and compilers wrote and then locked. */
const BESIDE_BYTES = 64 * 1024 * 1024;

/**
 * Looks again and again how much memory a native program really has. The system's own limit counts what may be written to at the moment: a
 * program that locks what it has written can take more.
 *
 * @param pid of the sandbox around it
 * @param exceeded is to end it, and is called until the watch is cancelled
 */
export function watchProgram(scheduler: Pick<Scheduler, 'after'>, pid: number, mostBytes: number, exceeded: () => void): Cancellable {
  let timer: Cancellable;
  function look(): void {
    try {
      const program = innermost(pid);
      endFirst(program);
      if (ownBytes(program) > mostBytes + BESIDE_BYTES) exceeded();
    } catch {
      // It is ending.
    }
    timer = scheduler.after(LOOK_EVERY_MS, look);
  }
  look();
  return { cancel: () => timer.cancel() };
}

/** Each part of a sandbox begins the next one last, and the program is the end. */
function innermost(pid: number): number {
  const child = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ').at(-1);
  return child === undefined || child === '' ? pid : innermost(Number(child));
}
