/**
 * A retry policy. It gets the error and the number of failures so far, from 1. It returns when the next try may start, or throws to give
 * up. It does its own waiting, so that it can use the simulation's time.
 */
export type Recover = (error: unknown, failures: number) => void | Promise<void>;

/** Repeats `work` until it succeeds. Browser-safe. @throws what `recover` throws */
export async function withRetries<T>(work: () => T | Promise<T>, recover: Recover): Promise<T> {
  for (let failures = 1; ; failures += 1) {
    try {
      return await work();
    } catch (error) {
      await recover(error, failures);
    }
  }
}
