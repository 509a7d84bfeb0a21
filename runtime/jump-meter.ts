import type { Clock } from '#runtime/actor/host.ts';

/** Returns a function that tells by how much the wall clock has jumped since its last call, compared with the monotonic clock. */
export function jumpMeter(clock: Clock): () => number {
  let offset = clock.wall() - clock.now();
  return () => {
    const before = offset;
    offset = clock.wall() - clock.now();
    return offset - before;
  };
}
