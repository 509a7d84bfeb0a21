import { readKernelFile } from '#runtime/os/processes.ts';

/** How often `sample` should be called. A kill then stays recent for at most twice as long. */
export const OOM_SAMPLE_MS = 2000;

/** Follows the kernel's count of processes that it has killed for lack of memory, anywhere on the machine. */
export interface OomKills {
  sample(): void;
  /** Whether the count has risen since the last sample but one. */
  areRecent(): boolean;
}

export function followOomKills(read: () => string = () => readKernelFile('/proc/vmstat')): OomKills {
  const count = (): string | undefined => /^oom_kill (\d+)$/m.exec(read())?.[1];
  let newer = count();
  let older = newer;
  return {
    sample() {
      [older, newer] = [newer, count()];
    },
    areRecent: () => count() !== older,
  };
}
