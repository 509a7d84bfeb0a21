const LOOK_EVERY_MS = 200;

export interface MemoryBound {
  /** Bytes that the process may have now. */
  readonly limit: () => number;
  /** Bytes that it has; all that is in RAM unless given. */
  readonly used?: () => number;
  /** Called again and again once it has more: it is to end the process. */
  readonly exceeded: (usedBytes: number) => void;
}

/**
 * Ends a process that takes more memory than it may, before it takes the machine's. It runs in a thread that is never busy for long: no system
 * bounds the memory of a single process by a call, and limits of address space count what was only mapped.
 */
export function watchMemory({ limit, used = () => process.memoryUsage.rss(), exceeded }: MemoryBound): void {
  setInterval(() => {
    const bytes = used();
    if (bytes > limit()) exceeded(bytes);
  }, LOOK_EVERY_MS);
}
