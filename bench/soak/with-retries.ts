import { setTimeout as sleep } from 'node:timers/promises';

/** Far longer than any fault and the recovery from it: what has not succeeded by then is lost. */
const GIVE_UP_MS = 180_000;
const PAUSE_MS = 200;

/** Repeats `work` until it succeeds, as a client does during an outage. `work` gets the number of earlier tries. */
export async function withRetries<T>(what: string, work: (tries: number) => Promise<T>): Promise<T> {
  const deadline = performance.now() + GIVE_UP_MS;
  for (let tries = 0; ; tries++) {
    try {
      return await work(tries);
    } catch (cause) {
      if (performance.now() > deadline) throw new Error(`${what} did not succeed within ${GIVE_UP_MS} ms: ${String(cause)}`, { cause });
      await sleep(PAUSE_MS);
    }
  }
}
