import type { Clock } from '#runtime/actor/host.ts';

/**
 * Caches a reading that has to start a program, which costs more than all other readings.
 *
 * @param read never rejects
 * @param validMs how long a reading is valid
 */
export function cacheReading<T>(clock: Clock, read: () => Promise<T>, validMs: (reading: T) => number): () => Promise<T> {
  let last: { readonly reading: T; readonly until: number } | undefined;
  return async () => {
    if (last !== undefined && clock.now() < last.until) return last.reading;
    const reading = await read();
    last = { reading, until: clock.now() + validMs(reading) };
    return reading;
  };
}

/** Returns the last reading while it is renewed, so a slow program delays only the first call. @param read never rejects */
export function inBackground<T>(read: () => Promise<T>): () => Promise<T> {
  let last: Promise<T> | undefined;
  let pending: Promise<T> | undefined;
  return () => {
    pending ??= read().finally(() => {
      last = pending;
      pending = undefined;
    });
    return last ?? pending;
  };
}
