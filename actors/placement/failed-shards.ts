/**
 * Which machines failed a shard, as long as its job is open. One whose disk is full fails at once, is the only one with room again, and would
 * use up in seconds all the failures that a job may have. So it gets a pause from the shard while others may run it: a minute, and twice as
 * long after each further failure there, up to an hour.
 *
 * Whether others may is a guess, for the store tells only of machines with a free slot whom it bars. The pause ends, so that no shard waits
 * for ever when the guess is wrong.
 */
export class FailedShards {
  readonly #jobs = new Map<string, Map<number, FailedShard>>();
  #size = 0;

  /** Shards that failed on a device and have not been completed since. */
  get size(): number {
    return this.#size;
  }

  /** `at`: wall clock, ms, here and below. */
  add(job: string, index: number, device: string, at: number): void {
    const shards = this.#jobs.get(job) ?? new Map<number, FailedShard>();
    this.#jobs.set(job, shards);
    let shard = shards.get(index);
    if (shard === undefined) {
      if (this.#size >= REMEMBERED) return;
      shard = { pauses: new Map(), othersMay: false };
      shards.set(index, shard);
      this.#size += 1;
    }
    const pauseMs = Math.min(LONGEST_MS, shard.pauses.get(device)?.nextMs ?? FIRST_MS);
    shard.pauses.set(device, { until: at + pauseMs, nextMs: pauseMs * 2 });
  }

  /** The devices that do not get the shard in this placement. `othersMay`: another device may run it, busy or not. */
  bar(job: string, index: number, at: number, othersMay: (than: ReadonlySet<string>) => boolean): ReadonlySet<string> {
    const shard = this.#jobs.get(job)?.get(index);
    if (shard === undefined) return NOBODY;
    const pausing = pausingFrom(shard, at);
    shard.othersMay = pausing.size > 0 && othersMay(pausing);
    return shard.othersMay ? pausing : NOBODY;
  }

  /** Who does not get it, as the last placement judged. */
  barred(job: string, index: number, at: number): ReadonlySet<string> {
    const shard = this.#jobs.get(job)?.get(index);
    return shard?.othersMay === true ? pausingFrom(shard, at) : NOBODY;
  }

  done(job: string, index: number): void {
    if (this.#jobs.get(job)?.delete(index) === true) this.#size -= 1;
  }

  closed(job: string): void {
    this.#size -= this.#jobs.get(job)?.size ?? 0;
    this.#jobs.delete(job);
  }
}

interface FailedShard {
  /** By device. */
  readonly pauses: Map<string, { readonly until: number; readonly nextMs: number }>;
  othersMay: boolean;
}

function pausingFrom({ pauses }: FailedShard, at: number): ReadonlySet<string> {
  return new Set([...pauses].flatMap(([device, { until }]) => (at < until ? device : [])));
}

const FIRST_MS = 60_000;
const LONGEST_MS = 3_600_000;
/** A shard beyond that may be failed more than once by the same machine. */
const REMEMBERED = 100_000;
const NOBODY: ReadonlySet<string> = new Set();
