import { freemem, totalmem } from 'node:os';
import path from 'node:path';

import { readKernelFile } from '#runtime/os/processes.ts';

import { run } from './run.ts';

/** The memory counters of the system, in bytes. */
export interface MemoryCounts {
  /** The machine's memory. */
  readonly total: () => number;
  readonly free: () => number;
  /** The limit of the agent's container or service; 0, or more than the total, if there is none. */
  readonly limit: () => number;
  /** That limit minus the current usage, which includes the page cache. */
  readonly belowLimit: () => number;
}

const SYSTEM: MemoryCounts = {
  total: totalmem,
  free: freemem,
  limit: () => process.constrainedMemory(),
  belowLimit: () => process.availableMemory(),
};

export interface FreeMemoryOptions {
  readonly platform: NodeJS.Platform;
  /** The root of /proc and /sys; tests pass a fake tree. */
  readonly root?: string | undefined;
  /** Runs a program and returns its output. */
  readonly ask?: (program: string, args: readonly string[]) => Promise<string>;
  readonly counts?: MemoryCounts;
}

/** The bytes of memory that this agent can offer: the machine's, or its container's limit if that is lower. */
export function memoryBytes({ total, limit }: MemoryCounts = SYSTEM): number {
  return Math.min(total(), limit() || Infinity);
}

/** The bytes available for new work; 0 if that cannot be read, which the coordinator treats as unknown. Never rejects. */
export async function readFreeMemory({ platform, root, ask = run, counts }: FreeMemoryOptions): Promise<number> {
  // macOS fills its memory with cached files, and reports only the rest as free.
  if (platform === 'darwin') return ask('vm_stat', []).then(macFreeBytes, () => 0);
  return freeBytes(root, counts);
}

/** `readFreeMemory` outside macOS. It is synchronous, because reads in the thread pool take half a second while many processes allocate. */
export function freeBytes(root = '/', counts = SYSTEM): number {
  if (memoryBytes(counts) === counts.total()) return counts.free();
  // A full container must not be reported as unknown (0).
  return Math.max(1, Math.min(counts.free(), counts.belowLimit() + cachedBytes(root)));
}

/** The bytes of pages that are free or reclaimable; 0 if the text lists none. */
export function macFreeBytes(text: string): number {
  const pageBytes = Number(/page size of (\d+) bytes/.exec(text)?.[1] ?? 0);
  const pages = Array.from(text.matchAll(/^Pages (?:free|inactive|speculative): +(\d+)\.$/gm), ([, count]) => Number(count));
  return pageBytes * pages.reduce((sum, count) => sum + count, 0);
}

/** The reclaimable page cache of the agent's cgroup; 0 if it is not reported. */
function cachedBytes(root: string): number {
  const groups = readKernelFile(path.join(root, 'proc/self/cgroup'));
  // `0::/here` in cgroup v2, and `4:memory:/here` in v1. A container may see its own cgroup as the root.
  const own = /^\d+:memory:(.*)$/m.exec(groups)?.[1] ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '/';
  for (const folder of [`memory${own}`, 'memory', own, '.']) {
    const text = readKernelFile(path.join(root, 'sys/fs/cgroup', folder, 'memory.stat'));
    // cgroup v1 has a second line that includes child groups.
    if (text !== '') return Number((/^total_inactive_file (\d+)$/m.exec(text) ?? /^inactive_file (\d+)$/m.exec(text))?.[1] ?? 0);
  }
  return 0;
}
