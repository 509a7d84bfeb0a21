import type { Vitals } from '#contract/agent/vitals.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';

export type PollHost = Pick<Host, 'scheduler' | 'clock'>;

/** A returning user gets the machine back within a second. The rest of that second is for the round trip to the coordinator. */
const EVERY_MS = 750;

/**
 * Polls a machine's telemetry.
 *
 * @param read never rejects
 * @returns a function that stops the polling
 */
export function watchVitals(host: PollHost, read: () => Promise<Vitals>, receive: (vitals: Vitals) => void): () => void {
  return poll(host, EVERY_MS, read, receive);
}

/**
 * Polls one reading at a time. Readings start at multiples of `everyMs` on the clock, so that an idle agent wakes once for several polls.
 * After a slow reading the next one starts later, because the wait between two readings is at least half a period. It is at most one period.
 *
 * @param read never rejects
 * @returns a function that stops the polling
 */
export function poll<T>(
  { scheduler, clock }: PollHost,
  everyMs: number,
  read: () => Promise<T>,
  receive: (reading: T) => void,
): () => void {
  let ended = false;
  let next = readAfter(0);

  function readAfter(minDelayMs: number): Cancellable {
    return scheduler.after(Math.max(minDelayMs, everyMs - (clock.now() % everyMs)), readOnce);
  }

  function readOnce(): void {
    void read().then((reading) => {
      if (ended) return;
      receive(reading);
      next = readAfter(everyMs / 2);
    });
  }

  return () => {
    ended = true;
    next.cancel();
  };
}
