import { readFileSync } from 'node:fs';

/** Linux reports CPU time in hundredths of a second. */
const TICKS_PER_SECOND = 100;

export interface Usage {
  /** Resident memory, shared pages included. */
  readonly megabytes: number;
  /** Of all threads, and of children that have ended. */
  readonly cpuSeconds: number;
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** What these processes use together. Linux only. */
export function usageOf(pids: readonly number[]): Usage {
  const read = (pid: number, file: string): string => readFileSync(`/proc/${pid}/${file}`, 'utf8');
  const kib = pids.map((pid) => Number(/^VmRSS:\s+(\d+)/m.exec(read(pid, 'status'))?.[1]));
  const ticks = pids.flatMap((pid) => (read(pid, 'stat').split(') ').at(-1) ?? '').split(' ').slice(11, 15).map(Number));
  return { megabytes: (sum(kib) * 1024) / 1e6, cpuSeconds: sum(ticks) / TICKS_PER_SECOND };
}
