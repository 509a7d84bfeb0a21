/** So many of the last rounds say what one costs: the quickest of them, as whatever else the machine does can only add to it. */
const RECENT = 4;
/** So often the way that was slower is tried again: the streams grow longer, and others use the machine. */
const AGAIN_AFTER = 64;

/** ms of the last rounds, by their number of rows. */
type Times = Map<number, readonly number[]>;

const quickest = (times: Times, rows: number): number => Math.min(...(times.get(rows) ?? []));

/**
 * Whether the rows of several streams are computed faster together or one after the other. Together they need the model's weights only once,
 * which is what counts on a GPU and with many threads. But a processor's kernel for a few columns may be much slower than the one for a
 * single column: two rows of a model in eight bits took 21 ms together, and 12 ms apart.
 *
 * Nothing is tried that promises to be slower: apart they are expected to take as long as a stream that is alone, once for each. And rows are
 * not parted for what one round took: the first of its kind also makes room for itself.
 */
export class RowCosts {
  readonly #together: Times = new Map();
  readonly #apart: Times = new Map();
  #sinceTried = 0;

  /** How to compute the next round of so many rows. */
  isApartBetter(rows: number): boolean {
    if (rows === 1) return true;
    if ((this.#together.get(rows)?.length ?? 0) < RECENT) return false;
    const together = quickest(this.#together, rows);
    const expected = rows * quickest(this.#apart, 1);
    const measured = this.#apart.has(rows) ? quickest(this.#apart, rows) : expected;
    if (Math.min(expected, measured) >= together) return false;
    this.#sinceTried = (this.#sinceTried + 1) % AGAIN_AFTER;
    return this.#sinceTried > 0 ? measured < together : measured >= together;
  }

  /** ms that a round of so many rows takes; 0 as long as there was none. */
  of(rows: number): number {
    const ms = Math.min(quickest(this.#together, rows), quickest(this.#apart, rows));
    return Number.isFinite(ms) ? ms : 0;
  }

  /** ms that the dearest kind of round takes, of those that there were more than once; 0 as long as there was none. */
  get dearest(): number {
    return Math.max(0, ...[...this.#together, ...this.#apart].map(([rows, times]) => (times.length > 1 ? this.of(rows) : 0)));
  }

  /** A round took so long. */
  took(rows: number, apart: boolean, ms: number): void {
    const times = apart ? this.#apart : this.#together;
    times.set(rows, [...(times.get(rows) ?? []), ms].slice(-RECENT));
  }
}
