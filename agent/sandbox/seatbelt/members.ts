import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import type { LibSystem } from './libsystem.ts';

/**
 * Finds the processes of a command. A process can leave its group and its parent, but not its sandbox, so the sandbox identifies it: only
 * the command's processes may read one file of the sandbox's folder and not the file beside it.
 */

const POLL_MS = 10;
const EMPTY_WITHIN_MS = 60_000;

/** Both files must exist. */
export function markersOf(root: string): { readonly readable: string; readonly unreadable: string } {
  return { readable: path.join(root, 'start.sh'), unreadable: path.join(root, 'unreadable') };
}

export function membersOf(system: LibSystem, root: string): number[] {
  const { readable, unreadable } = markersOf(root);
  return system.listPids().filter((pid) => system.mayRead(pid, readable) === true && system.mayRead(pid, unreadable) === false);
}

export function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal);
    } catch {
      // The process has just exited.
    }
  }
}

export const killMembers = (system: LibSystem, root: string): Promise<void> => killAll(() => membersOf(system, root));

/** Repeats until none is left, because the processes may still be forking. */
export async function killAll(list: () => readonly number[]): Promise<void> {
  for (let waited = 0; waited < EMPTY_WITHIN_MS; waited += POLL_MS) {
    const members = list();
    if (members.length === 0) return;
    signalAll(members, 'SIGKILL');
    await sleep(POLL_MS);
  }
}
