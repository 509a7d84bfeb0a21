import type { JobSummary } from '#contract/api/live.ts';

/** A shorter observation gives an estimate that misleads more than it helps. */
const MIN_OBSERVED_MS = 2_000;

/** The share of a job's work that is done, including what running shards report, and the time that the rest will take at the rate so far. */
export class JobProgress {
  readonly #running = new Map<number, number>();
  #runningSum = 0;
  #start: { readonly at: number; readonly done: number } | null = null;

  /** Work is under way. The first call after the start or after `pause` begins the observation. `finished` counts whole shards. */
  working(at: number, finished: number): void {
    this.#start ??= { at, done: finished + this.#runningSum };
  }

  pause(): void {
    this.#start = null;
  }

  report(index: number, fraction: number): void {
    this.#runningSum += fraction - (this.#running.get(index) ?? 0);
    this.#running.set(index, fraction);
  }

  /** The shard has finished, or starts again. */
  forget(index: number): void {
    this.#runningSum -= this.#running.get(index) ?? 0;
    this.#running.delete(index);
    if (this.#running.size === 0) this.#runningSum = 0;
  }

  view(at: number, finished: number, shards: number): NonNullable<JobSummary['progress']> {
    const done = Math.min(shards, finished + this.#runningSum);
    const [observedMs, gained] = this.#start === null ? [0, 0] : [at - this.#start.at, done - this.#start.done];
    const isKnown = observedMs >= MIN_OBSERVED_MS && gained > 0;
    return {
      fraction: done / shards,
      secondsLeft: isKnown ? Math.round(((shards - done) * observedMs) / gained / 1_000) : null,
    };
  }
}
