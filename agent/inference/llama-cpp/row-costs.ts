/**
 * A round is one batch of the engine, with a row (a token) for each running completion. Its cost is the minimum of this many recent
 * durations, because other load on the machine only adds time.
 */
const RECENT_SAMPLES = 4;
/** The slower mode is tried again after this many rounds, because streams grow longer and the machine's load changes. */
const RETRY_AFTER_ROUNDS = 64;

/** The durations of recent rounds in milliseconds, by their number of rows. */
type Times = Map<number, readonly number[]>;

const quickest = (times: Times, rows: number): number => Math.min(...(times.get(rows) ?? []));

/**
 * Measures whether the rows of several streams are computed faster together or one after the other. Together they read the model's weights
 * only once, which matters most on a GPU or with many threads. But a CPU kernel for a few columns may be much slower than the one for a
 * single column: two rows of an 8-bit model took 21 ms together, and 12 ms apart.
 *
 * Rows are computed apart only if that is expected to be faster, at the time of a single stream per row. Several rounds are measured first,
 * because the first round of each size also allocates memory.
 */
export class RowCosts {
  readonly #together: Times = new Map();
  readonly #apart: Times = new Map();
  #sinceTried = 0;

  /** Whether the next round with this many rows should compute them apart. */
  isApartBetter(rows: number): boolean {
    if (rows === 1) return true;
    if ((this.#together.get(rows)?.length ?? 0) < RECENT_SAMPLES) return false;
    const together = quickest(this.#together, rows);
    const expected = rows * quickest(this.#apart, 1);
    const measured = this.#apart.has(rows) ? quickest(this.#apart, rows) : expected;
    if (Math.min(expected, measured) >= together) return false;
    this.#sinceTried = (this.#sinceTried + 1) % RETRY_AFTER_ROUNDS;
    return this.#sinceTried > 0 ? measured < together : measured >= together;
  }

  /** The duration in milliseconds of a round with this many rows, or 0 if none was measured. */
  of(rows: number): number {
    const ms = Math.min(quickest(this.#together, rows), quickest(this.#apart, rows));
    return Number.isFinite(ms) ? ms : 0;
  }

  /** The duration in milliseconds of the slowest round size that was measured more than once, or 0 if there is none. */
  get maxCost(): number {
    return Math.max(0, ...[...this.#together, ...this.#apart].map(([rows, times]) => (times.length > 1 ? this.of(rows) : 0)));
  }

  /** Records the duration of a round. */
  took(rows: number, apart: boolean, ms: number): void {
    const times = apart ? this.#apart : this.#together;
    times.set(rows, [...(times.get(rows) ?? []), ms].slice(-RECENT_SAMPLES));
  }
}
