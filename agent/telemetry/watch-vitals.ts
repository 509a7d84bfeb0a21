import type { Vitals } from '#contract/agent/vitals.ts';
import type { Host } from '#runtime/actor/host.ts';

/** Whoever comes back to his machine has it within a second: the rest of that is for telling the grid, and for its answer. */
const EVERY_MS = 750;

/**
 * Reads a machine's vitals again and again.
 *
 * @param read never rejects
 * @returns how to end it
 */
export function watchVitals(host: Pick<Host, 'scheduler'>, read: () => Promise<Vitals>, heard: (vitals: Vitals) => void): () => void {
  return readAgain(host, EVERY_MS, read, heard);
}

/**
 * One reading after the other, with a pause between two.
 *
 * @param read never rejects
 * @returns how to end it
 */
export function readAgain<T>(
  { scheduler }: Pick<Host, 'scheduler'>,
  everyMs: number,
  read: () => Promise<T>,
  heard: (reading: T) => void,
): () => void {
  let ended = false;
  let next = scheduler.after(everyMs, look);

  function look(): void {
    void read().then((reading) => {
      if (ended) return;
      heard(reading);
      next = scheduler.after(everyMs, look);
    });
  }

  return () => {
    ended = true;
    next.cancel();
  };
}
