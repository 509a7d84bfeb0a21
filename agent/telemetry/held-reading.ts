import type { Clock } from '#runtime/actor/host.ts';

/**
 * Where a reading starts a program, that costs more than all else that is read: it is taken anew only when the last one is too old.
 *
 * @param read never rejects
 * @param holdsMs how long a reading is good for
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
