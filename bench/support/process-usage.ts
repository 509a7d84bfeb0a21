import { readFileSync } from 'node:fs';

import { readKernelFile } from '#runtime/os/processes.ts';
import { childrenOf } from '#tests/support/process-list.ts';

/** Linux reports CPU time in hundredths of a second. */
const TICKS_PER_SECOND = 100;

export interface Usage {
  /** Resident memory, shared pages included. */
  readonly megabytes: number;
  /** Of all threads, and of children that have ended. */
  readonly cpuSeconds: number;
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** User and system time, and then the same of the children that have ended. */
const ticksOf = (stat: string): number[] => (stat.split(') ').at(-1) ?? '').split(' ').slice(11, 15).map(Number);

/** What these processes use together. Linux only. */
export function usageOf(pids: readonly number[]): Usage {
  const read = (pid: number, file: string): string => readFileSync(`/proc/${pid}/${file}`, 'utf8');
  const kib = pids.map((pid) => Number(/^VmRSS:\s+(\d+)/m.exec(read(pid, 'status'))?.[1]));
  const ticks = pids.flatMap((pid) => ticksOf(read(pid, 'stat')));
  return { megabytes: (sum(kib) * 1024) / 1e6, cpuSeconds: sum(ticks) / TICKS_PER_SECOND };
}

/** The CPU time that a process has used so far. 0 if it has ended. Linux only. */
export function cpuMsOf(pid: number): Record<'mainThread' | 'threads' | 'endedChildren', number> {
  const msOf = (file: string, from: number): number =>
    (1_000 * sum(ticksOf(readKernelFile(`/proc/${pid}/${file}`)).slice(from, from + 2))) / TICKS_PER_SECOND;
  return { mainThread: msOf(`task/${pid}/stat`, 0), threads: msOf('stat', 0), endedChildren: msOf('stat', 2) };
}

/** The CPU time of a process and all its descendants. */
export function treeCpuMs(pid: number): number {
  const { threads, endedChildren } = cpuMsOf(pid);
  return threads + endedChildren + sum(childrenOf(pid).map(treeCpuMs));
}
