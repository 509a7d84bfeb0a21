/** The download rate is measured over this window; shorter samples are too noisy. */
const WINDOW_MS = 10_000;
/** The usual time to load a model from a local file, and the longest time that a healthy load takes. */
const LOAD_MS = 15_000;
const LONG_LOAD_MS = 60_000;
/** The throughput of a slow wired office network with some other traffic. */
const WIRED_BYTES_PER_S = 5_000_000;

/** Tracks the download and load of a replica, to estimate whether it is worth waiting for. Times are in milliseconds. */
export class ReplicaArrival {
  readonly #size: number;
  /** The start of the load, or of the current measuring window of the download. */
  #from: number;
  /** The bytes downloaded at `#from`. Null if the replica is not downloading. */
  #bytes: number | null = null;
  #received = 0;
  /** The download rate in the last complete window, in bytes per second. */
  #rate = Number.POSITIVE_INFINITY;

  /** @param size the size of the model file */
  constructor(size: number, now: number) {
    this.#size = size;
    this.#from = now;
  }

  /** @param received the bytes downloaded so far; undefined once the replica is loading */
  onProgress(received: number | undefined, now: number): void {
    const isNewPhase = this.#bytes === null || received === undefined;
    if (received !== undefined) this.#received = received;
    if (!isNewPhase && now - this.#from < WINDOW_MS) return;
    if (!isNewPhase) this.#rate = this.#rateAt(now);
    this.#from = now;
    this.#bytes = received ?? null;
  }

  /** Whether a machine that already has the file would load the model sooner. */
  isLong(now: number): boolean {
    return this.#bytes === null ? this.isLate(now) : this.#remainingMs(now) > LOAD_MS;
  }

  /** Whether any other machine would probably be ready sooner, because this download is slow or the load is stuck. */
  isLate(now: number): boolean {
    if (this.#bytes === null) return now - this.#from > LONG_LOAD_MS;
    return this.#rateAt(now) < WIRED_BYTES_PER_S && this.#remainingMs(now) > LONG_LOAD_MS;
  }

  #remainingMs(now: number): number {
    const rest = this.#size - this.#received;
    return rest <= 0 ? 0 : (rest / this.#rateAt(now)) * 1_000;
  }

  #rateAt(now: number): number {
    const ms = now - this.#from;
    return ms < WINDOW_MS ? this.#rate : ((this.#received - (this.#bytes ?? 0)) / ms) * 1_000;
  }
}
