import { readFileSync } from 'node:fs';

/** Questions about processes that are not our children. */

/** Whether the process still runs. One that has ended, and waits for its parent to take note, does not. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
  return process.platform !== 'linux' || statFields(readStat(pid))[0] !== 'Z';
}

/** The text of a file in /proc or /sys, which the kernel generates without waiting for a disk. Empty if it cannot be read. */
export function readKernelFile(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return '';
  }
}

function readStat(pid: number): string {
  return readKernelFile(`/proc/${pid}/stat`);
}

/** The fields from the third on: the second is the name in brackets and may hold anything. */
function statFields(stat: string): readonly string[] {
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

/** When a process began, in the kernel's ticks: with the pid it names one process until the machine starts anew. Null where nobody can say. */
export function startedAt(pid: number): string | null {
  return statFields(readStat(pid))[19] ?? null;
}
