/**
 * Finds how many downloads a link serves at full speed, by trying another number now and then and comparing the total rates.
 *
 *   holding ──its time is over, or the rate has halved──▶ trying ──one measurement──▶ holding, with the better of the two widths
 *
 * A trial that changes nothing slows the downloads whose turn it is, so the next one comes later, and goes the other way.
 */

/** A further download must add this share of the others' mean rate. One that does slows a lone download by at most a fifth. */
const MIN_GAIN = 2 / 3;
/** Socket buffers fill or drain after a change, which is not measured. */
const SETTLE_MS = 250;
/**
 * The downloads that a trial stops keep their share of the link until their socket buffers are empty, which would make every smaller width
 * seem slower. Such a trial therefore waits as long as one download takes for these bytes, the limit of a send buffer on Linux.
 */
const DRAIN = { bytes: 4 * 1024 * 1024, maxMs: 10_000 };
/** Sockets take data in bursts, so a measurement needs these bytes, or else the longer time. */
const WINDOW = { minMs: 750, bytes: 8 * 1024 * 1024, maxMs: 2_000 };
const HOLD_MS = { first: 4_000, afterFailure: 8_000, max: 32_000 };

export interface Sample {
  readonly now: number;
  /** The total so far. */
  readonly sentBytes: number;
  /** Running and waiting. */
  readonly downloads: number;
}

export class TurnWidth {
  #value = 1;
  /** Set during a trial: the width before it, and its rate. */
  #before: { readonly width: number; readonly rate: number } | null = null;
  /** The rate of the last measurement at this width. */
  #rate = 0;
  #window: Sample | null = null;
  #settledAt: number;
  #holdUntil: number;
  #holdMs = HOLD_MS.afterFailure;
  #prefersWider = true;

  constructor(now: number) {
    this.#settledAt = now + SETTLE_MS;
    this.#holdUntil = now + HOLD_MS.first;
  }

  /** How many downloads may run. */
  get value(): number {
    return this.#value;
  }

  observe(sample: Sample): void {
    const rate = this.#measure(sample);
    if (rate === null) return;
    if (this.#before !== null) return this.#decide(this.#before, rate, sample.now);
    const hasFallen = rate <= this.#rate / 2;
    this.#rate = rate;
    if (hasFallen) this.#prefersWider = true;
    if (hasFallen || sample.now >= this.#holdUntil) this.#try(sample);
  }

  /** Bytes per millisecond; null until a measurement is complete. */
  #measure(sample: Sample): number | null {
    if (sample.now < this.#settledAt) return null;
    this.#window ??= sample;
    const [ms, bytes] = [sample.now - this.#window.now, sample.sentBytes - this.#window.sentBytes];
    if (ms < (bytes >= WINDOW.bytes ? WINDOW.minMs : WINDOW.maxMs)) return null;
    this.#window = sample;
    return bytes / ms;
  }

  #try({ now, downloads }: Sample): void {
    const width = Math.min(this.#value, downloads);
    // A step of one would be lost in the noise of many downloads.
    const [wider, narrower] = [Math.min(downloads, Math.ceil(width * 1.5)), Math.max(1, Math.floor(width / 1.5))];
    const next = wider > width && (this.#prefersWider || narrower === width) ? wider : narrower;
    if (next === width) return;
    this.#before = { width, rate: this.#rate };
    const drainMs = next < width ? Math.min(DRAIN.maxMs, (DRAIN.bytes * width) / this.#rate) : 0;
    this.#change(next, now + Math.max(SETTLE_MS, drainMs));
  }

  #decide(before: { readonly width: number; readonly rate: number }, rate: number, now: number): void {
    const tried = { width: this.#value, rate };
    const [narrow, wide] = tried.width < before.width ? [tried, before] : [before, tried];
    const better = wide.rate >= narrow.rate * (1 + MIN_GAIN * (wide.width / narrow.width - 1)) ? wide : narrow;
    this.#prefersWider = better === wide;
    if (better === tried) this.#holdMs = HOLD_MS.afterFailure;
    else [this.#holdUntil, this.#holdMs] = [now + this.#holdMs, Math.min(HOLD_MS.max, 2 * this.#holdMs)];
    [this.#before, this.#rate] = [null, better.rate];
    this.#change(better.width, now + SETTLE_MS);
  }

  #change(width: number, settledAt: number): void {
    [this.#value, this.#settledAt, this.#window] = [width, settledAt, null];
  }
}
