import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';

import { readKernelFile } from '#runtime/os/processes.ts';

/** A minimal Linux has no `ps`, and macOS no /proc. */
const hasProc = process.platform === 'linux';

/** Throws if there is no process. A default of 0 would send a signal to the whole process group, including the test runner. */
export function pidOf(process: { readonly pid?: number | null | undefined } | null | undefined): number {
  if (!process?.pid) throw new Error('expected a process id');
  return process.pid;
}

/** The running children of `parent`. Zombies are excluded. */
export function childrenOf(parent: number): number[] {
  return list()
    .filter((process) => process.parent === parent && !process.state.startsWith('Z'))
    .map((process) => process.id);
}

/** Whether the process runs. A zombie does not. */
export function isAlive(id: number): boolean {
  return list().some((process) => process.id === id && !process.state.startsWith('Z'));
}

/** The process group. Ctrl-C in a terminal interrupts all processes of the foreground group. */
export function groupOf(id: number): number {
  return list().find((process) => process.id === id)?.group ?? Number.NaN;
}

export function commandLineOf(id: number): string {
  if (hasProc) return readKernelFile(`/proc/${id}/cmdline`).replaceAll('\0', ' ');
  return execFileSync('ps', ['-ww', '-o', 'args=', '-p', String(id)], { encoding: 'utf8' });
}

function list(): { id: number; parent: number; group: number; state: string }[] {
  const lines = hasProc
    ? readdirSync('/proc').flatMap((id) => (/^\d+$/.test(id) && readKernelFile(`/proc/${id}/stat`).replace(/\(.*\)/s, '')) || [])
    : execFileSync('ps', ['-A', '-o', 'pid=,stat=,ppid=,pgid=,comm='], { encoding: 'utf8' }).trim().split('\n');
  return lines
    .map((line) => line.trim().split(/\s+/))
    .filter(([, , , , command]) => command !== 'ps')
    .map(([id, state = '', parent, group]) => ({ id: Number(id), parent: Number(parent), group: Number(group), state }));
}

/** The state as `ps` reports it, such as R (running) or T (stopped). Empty if there is no such process. */
export function stateOf(id: number): string {
  return list().find((process) => process.id === id)?.state ?? '';
}

/** The most CPU time that one descendant has used, in whole seconds. It needs `ps`. */
export function busiestDescendantSeconds(parent: number): number {
  function secondsOf(id: number): number {
    const time = spawnSync('ps', ['-o', 'time=', '-p', String(id)], { encoding: 'utf8' }).stdout;
    return Math.floor(time.split(':').reduce((sum, part) => 60 * sum + Number(part), 0));
  }
  return Math.max(0, ...childrenOf(parent).flatMap((id) => [secondsOf(id), busiestDescendantSeconds(id)]));
}
