import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

import { windowsStartOf } from './windows/process-start.ts';

/** Inspects processes that are not our children. */

/** Whether the process is still running. A zombie is not. */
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

/** The fields from the third on. The second is the name in parentheses, which can contain any character. */
export function statFields(stat: string): readonly string[] {
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

/** When a process started, in a form that differs by system. With the pid it identifies a process. Null if it is unknown. */
export function startedAt(pid: number, platform = process.platform): string | null {
  if (platform === 'win32') return windowsStartOf(pid);
  if (platform === 'linux') return statFields(readStat(pid))[19] ?? null;
  const { status, stdout } = spawnSync('/bin/ps', ['-o', 'lstart=', '-p', String(pid)], {
    encoding: 'utf8',
    env: { TZ: 'UTC', LC_ALL: 'C' },
  });
  return status === 0 ? stdout.trim() : null;
}
