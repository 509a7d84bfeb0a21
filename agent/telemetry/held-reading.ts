import type { Clock } from '#runtime/actor/host.ts';

/**
 * Caches a reading that has to start a program, which costs more than all other readings.
 *
 * @param read never rejects
 * @param holdsMs how long a reading is valid
 */
export function holdReading<T>(clock: Clock, read: () => Promise<T>, holdsMs: (reading: T) => number): () => Promise<T> {
  let last: { readonly reading: T; readonly until: number } | undefined;
  return async () => {
    if (last !== undefined && clock.now() < last.until) return last.reading;
    const reading = await read();
    last = { reading, until: clock.now() + holdsMs(reading) };
    return reading;
  };
}
