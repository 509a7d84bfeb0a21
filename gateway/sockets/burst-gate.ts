import type { Host } from '#runtime/actor/host.ts';

/**
 * Groups calls that come close together. The returned function resolves at once unless a caller passed within the last `intervalMs`.
 * Otherwise it resolves at the end of that interval, together with all others that waited for it.
 */
export function burstGate({ clock, scheduler }: Host, intervalMs: number): () => Promise<void> {
  let passedAt = Number.NEGATIVE_INFINITY;
  let next: Promise<void> | undefined;
  return () => {
    if (next !== undefined) return next;
    const waitMs = passedAt + intervalMs - clock.now();
    if (waitMs <= 0) {
      passedAt = clock.now();
      return Promise.resolve();
    }
    next = new Promise((resolve) => {
      scheduler.after(waitMs, () => {
        passedAt = clock.now();
        next = undefined;
        resolve();
      });
    });
    return next;
  };
}
