import type { CommandExit } from '#agent/sandbox/process-tree.ts';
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
      older = newer;
      newer = count();
    },
    areRecent: () => count() !== older,
  };
}

export const OOM_REASON = 'this machine ran out of memory and killed the program';

/** A program can kill itself, so its death is the machine's fault only if the kernel confirms a shortage. */
export function isOomVictim({ signal, code }: CommandExit, kills: OomKills | null): boolean {
  return (signal === 'SIGKILL' || code === 128 + 9) && kills?.areRecent() === true;
}
