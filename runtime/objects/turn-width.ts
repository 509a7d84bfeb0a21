/**
 * Finds how many downloads a link serves at full speed, by trying another number now and then and comparing the total rates.
 *
 *   holding ──its time is over, the rate has halved, or downloads start to wait──▶ trying ──one measurement──▶ holding or trying
 *
 * After a successful trial, the next step in that direction starts at once. A trial that changes nothing slows the downloads whose turn it
 * is, so the next one comes later, and goes the other way.
 */

/** A further download must add this share of the others' mean rate. One that does slows a lone download by at most a fifth. */
const MIN_GAIN = 2 / 3;
/** A full link is shared about equally. The first download gets this multiple of the mean rate only if others are slow themselves. */
const UNEVEN = 1.4;
/** Socket buffers fill or drain after a change, which is not measured. */
const SETTLE_MS = 250;
/**
 * Stopped downloads keep their share of the link until their socket buffers are empty, which would make every smaller width seem slower.
 * The next measurement therefore waits as long as one download takes for these bytes: Linux's default limits of a send buffer and of the
 * receive buffer of a proxy in front of the link.
 */
const DRAIN = { bytes: 10 * 1024 * 1024, maxMs: 10_000 };
/** A socket accepts more than a megabyte at once, so a measurement needs these bytes per download, or else the longer time. */
const WINDOW = { minMs: 750, bytes: 8 * 1024 * 1024, maxMs: 4_000 };
/** A measurement without any bytes ends after this time. */
const STALL_MS = 2_000;
const HOLD_MS = { first: 4_000, afterFailure: 8_000, max: 32_000 };

export interface Sample {
  readonly now: number;
  /** The total so far. */
  readonly sentBytes: number;
  /** The part of `sentBytes` that went to whichever download was first in the queue. */
  readonly firstBytes: number;
  /** Running and waiting. */
  readonly downloads: number;
}

interface Measured {
  readonly width: number;
  readonly rate: number;
}

export class TurnWidth {
  #value = 1;
  /** Set during a trial: the width before it, and its rate. */
  #before: Measured | null = null;
  /** The rate of the last measurement at this width. */
  #rate = 0;
  #window: Sample | null = null;
  #settledAt: number;
  #holdUntil: number;
  #holdMs = HOLD_MS.afterFailure;
  #prefersWider = true;
  /** No download was left waiting by the last trial, so one that waits now need not wait for the end of the hold. */
  #servedAll = false;
  /** The next wider trial multiplies the width by this factor. */
  #factor = 2;

  constructor(now: number) {
    this.#settledAt = now + SETTLE_MS;
    this.#holdUntil = now + HOLD_MS.first;
  }

  /** How many downloads may run. */
  get value(): number {
    return this.#value;
  }

  observe(sample: Sample): void {
    const from = this.#window ?? sample;
    const rate = this.#measure(sample);
    if (rate === null) return;
    const isUneven = (sample.firstBytes - from.firstBytes) * this.#value > UNEVEN * (sample.sentBytes - from.sentBytes);
    if (this.#before !== null) return this.#decide(this.#before, rate, sample, isUneven);
    const mayBeTooNarrow = rate <= this.#rate / 2 || (this.#servedAll && sample.downloads > this.#value);
    this.#rate = rate;
    if (mayBeTooNarrow) this.#prefersWider = true;
    if (mayBeTooNarrow || sample.now >= this.#holdUntil) this.#try(sample);
  }

  /** Bytes per millisecond; null until a measurement is complete. */
  #measure(sample: Sample): number | null {
    if (sample.now < this.#settledAt) return null;
    this.#window ??= sample;
    const [ms, bytes] = [sample.now - this.#window.now, sample.sentBytes - this.#window.sentBytes];
    const hasEnough = bytes >= WINDOW.bytes * Math.min(this.#value, sample.downloads);
    if (ms < (bytes === 0 ? STALL_MS : WINDOW[hasEnough ? 'minMs' : 'maxMs'])) return null;
    this.#window = sample;
    return bytes / ms;
  }

  #try({ now, downloads }: Sample): void {
    const width = Math.min(this.#value, downloads);
    // A step of one would be lost in the noise of many downloads.
    const [wider, narrower] = [Math.min(downloads, width * this.#factor), Math.max(1, Math.floor(width / 1.5))];
    const next = wider > width && (this.#prefersWider || narrower === width) ? wider : narrower;
    if (next === width) return;
    this.#before = { width, rate: this.#rate };
    this.#change(this.#before, next, now);
  }

  #decide(before: Measured, rate: number, sample: Sample, isUneven: boolean): void {
    const { now } = sample;
    const tried = { width: this.#value, rate };
    const [narrow, wide] = tried.width < before.width ? [tried, before] : [before, tried];
    const better = wide.rate >= narrow.rate * (1 + MIN_GAIN * (wide.width / narrow.width - 1)) ? wide : narrow;
    this.#prefersWider = better === wide;
    // If the added downloads were slow themselves, the next trial includes those behind them.
    if (tried === wide) this.#factor = better === narrow && isUneven ? Math.min(2 * this.#factor, tried.width * 2) : 2;
    if (better === tried) this.#holdMs = HOLD_MS.afterFailure;
    else [this.#holdUntil, this.#holdMs] = [now + this.#holdMs, Math.min(HOLD_MS.max, 2 * this.#holdMs)];
    // A trial that was too wide has measured the link, which may have capacity for a part of the step.
    const fitting = better === narrow && tried === wide ? Math.floor((wide.rate / narrow.rate) * narrow.width + 1 - MIN_GAIN) : 0;
    this.#change(tried, Math.max(better.width, fitting), now);
    [this.#before, this.#rate] = [null, (better.rate * this.#value) / better.width];
    // A download that arrived during a failed narrower trial still counts as the first to wait.
    this.#servedAll = this.#value >= sample.downloads || (this.#servedAll && this.#value > tried.width);
    if (better !== tried) return;
    // Every wider trial succeeds during a stall, so that result gets only a short hold.
    if (this.#servedAll || this.#value === 1) this.#holdUntil = now + (this.#servedAll && before.rate > 0 ? HOLD_MS.max : this.#holdMs);
    else this.#try(sample);
  }

  #change(from: Measured, width: number, now: number): void {
    const drainMs = width < from.width && from.rate > 0 ? Math.min(DRAIN.maxMs, (DRAIN.bytes * from.width) / from.rate) : 0;
    [this.#value, this.#settledAt, this.#window] = [width, now + Math.max(SETTLE_MS, drainMs), null];
  }
}
