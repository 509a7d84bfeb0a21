import { readFileSync, writeFileSync } from 'node:fs';

/**
 * The private memory of a process in bytes. File-backed pages are excluded, because Linux can reclaim them: weights are mapped from their
 * file, and CPU inference keeps a second, repacked copy of many. Outside Linux it works only for this process.
 */
export function ownBytes(pid: number = process.pid): number {
  if (process.platform !== 'linux') return process.memoryUsage.rss();
  const own = readFileSync(`/proc/${pid}/status`, 'utf8').matchAll(/^Rss(?:Anon|Shmem):\s+(\d+) kB$/gm);
  return [...own].reduce((sum, [, kib]) => sum + Number(kib) * 1024, 0);
}

/** Makes Linux's OOM killer prefer this restartable process over the agent and the user's programs. */
export function preferForOomKill(pid: number = process.pid): void {
  try {
    const file = `/proc/${pid}/oom_score_adj`;
    // The kubelet gives a pod whose requests are below its limits a score of up to 999, which the process has inherited.
    writeFileSync(file, Number(readFileSync(file, 'utf8')) > 800 ? '1000' : '800');
  } catch {
    // Not Linux, or not permitted. The killer then picks the largest process, which is usually this one.
  }
}
