import { readFileSync, writeFileSync } from 'node:fs';

/**
 * Bytes of memory that a process has for itself. Without pages of files, which Linux takes back by itself: weights are mapped from their file, and for a processor many are in memory a second time,
 * in the order in which it likes them. Other systems tell it of this process only.
 */
export function ownBytes(pid: number = process.pid): number {
  if (process.platform !== 'linux') return process.memoryUsage.rss();
  const own = readFileSync(`/proc/${pid}/status`, 'utf8').matchAll(/^Rss(?:Anon|Shmem):\s+(\d+) kB$/gm);
  return [...own].reduce((sum, [, kib]) => sum + Number(kib) * 1024, 0);
}

/** When its memory is used up, Linux shall end what can be begun again rather than the agent or somebody's program. */
export function endFirst(pid: number = process.pid): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, '800');
  } catch {
    // Another system, or one that does not let us: then it chooses by size, which is this one as a rule.
  }
}
