import type { Clock } from '#runtime/actor/host.ts';

import type { ProcessLoad, ProcessTable } from './process-tables.ts';

const BUSY_CORES = 0.5;
const EVERY_MS = 10_000;
/** Reading a process takes about 40 µs, so a machine with many is read less often. */
const INTERVAL_MS_PER_PROCESS = 20;
/** This many equal samples in a row change the verdict. */
const SAMPLES = 3;

/** The cores that the user's own programs keep busy. */
export function userCores(table: ReadonlyMap<number, ProcessLoad>): number {
  function isGrid(pid: number): boolean {
    // Windows reuses the ids of ended parents, which can make a cycle.
    for (const seen = new Set<number>(); !seen.has(pid); pid = table.get(pid)?.parent ?? pid) {
      if (pid === process.pid || table.get(pid)?.isGrid() === true) return true;
      seen.add(pid);
    }
    return false;
  }
  return [...table].reduce((sum, [pid, each]) => (each.cores >= 0.01 && !each.isBackground() && !isGrid(pid) ? sum + each.cores : sum), 0);
}

/**
 * Returns a function that tells whether the user's programs cause sustained load. It never rejects.
 *
 * @param isUserPresent the user is present anyway, so fewer samples are taken
 * @param hostCores the load outside this virtual machine
 */
export function watchLoad(
  clock: Clock,
  read: ProcessTable,
  isUserPresent: () => boolean,
  hostCores = (): number => 0,
): () => Promise<boolean> {
  let at = -Infinity;
  let intervalMs = EVERY_MS;
  let contrarySamples = 0;
  let isBusy = false;
  return async () => {
    const elapsedMs = clock.now() - at;
    if (elapsedMs < intervalMs * (isUserPresent() ? 3 : 1)) return isBusy;
    at = clock.now();
    const table = await read(elapsedMs).catch(() => new Map<number, ProcessLoad>());
    intervalMs = Math.max(EVERY_MS, table.size * INTERVAL_MS_PER_PROCESS);
    const isLoaded = userCores(table) + hostCores() >= BUSY_CORES;
    contrarySamples = isLoaded === isBusy ? 0 : contrarySamples + 1;
    if (contrarySamples === SAMPLES) {
      isBusy = isLoaded;
      contrarySamples = 0;
    }
    return isBusy;
  };
}
