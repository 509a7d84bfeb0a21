/** The target duration of a batch: long enough to hide a shard's overhead, and short enough that the last shards end together. */
const TARGET_MS = 100;
const TARGET_RESULT_BYTES = 4 * 1024 * 1024;
const MAX_CALLS = 1_000;

/** Chooses how many calls of one function share a shard, from the calls that have finished. */
export class BatchSize {
  #calls = 0;
  #ms = 0;
  #resultBytes = 0;

  /** The batch size grows with the number of measured calls, because the first ones may be unusually quick. */
  get calls(): number {
    return Math.max(1, Math.floor(Math.min(MAX_CALLS, this.#calls / 4, TARGET_MS / this.#ms, TARGET_RESULT_BYTES / this.#resultBytes)));
  }

  /** Adds a call to the moving averages, which cover about the last four batches. */
  measured(ms: number, resultBytes: number): void {
    const weight = 1 / Math.min((this.#calls += 1), 4 * this.calls);
    this.#ms += (ms - this.#ms) * weight;
    this.#resultBytes += (resultBytes - this.#resultBytes) * weight;
  }
}
