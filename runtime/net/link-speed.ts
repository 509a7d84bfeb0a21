/** A link of 100 Mbit/s is just below this. On a much faster one, deflate takes longer than the bytes that it saves. */
const FAST_BYTES_PER_MS = 12_500;
/** The time of a shorter transfer is mostly latency. */
const MIN_SAMPLE_BYTES = 64 * 1024;
/** One slow transfer may be due to a busy disk. */
const SLOW_SAMPLES = 2;

/** Observes whether one direction of a link limits its transfers. A link counts as slow until a transfer has been fast. */
export class LinkSpeed {
  #slowSamples = SLOW_SAMPLES;

  get isSlow(): boolean {
    return this.#slowSamples >= SLOW_SAMPLES;
  }

  /** @param bytes as they crossed the link, after any compression */
  record(bytes: number, ms: number): void {
    if (bytes >= MIN_SAMPLE_BYTES) this.#slowSamples = bytes >= ms * FAST_BYTES_PER_MS ? 0 : this.#slowSamples + 1;
  }
}
