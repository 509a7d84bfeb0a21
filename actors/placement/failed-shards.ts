import type { Demand } from './demand.ts';

/**
 * Records which machines failed a shard, while its job runs. A machine with a full disk fails at once, is then the only one with free
 * capacity, and would use up the job's failure limit in seconds. So it is barred from the shard while other machines may run it: for a
 * minute, doubling with each further failure, up to an hour.
 *
 * Whether others may run it is a guess, because the store reports bars only for machines with a free slot. The bar expires, so a wrong
 * guess cannot block a shard for ever.
 */
export class FailedShards {
  readonly #jobs = new Map<string, Map<number, FailedShard>>();
  #size = 0;

  /** Shards that failed on a device and have not been completed since. */
  get size(): number {
    return this.#size;
  }

  /** Pauses the shard on the device where it has failed. In all methods, `at` is the wall-clock time in milliseconds. */
  add(job: string, index: number, device: string, at: number): void {
    const shard = this.#track(job, index);
    if (shard === undefined) return;
    const pauseMs = Math.min(MAX_PAUSE_MS, shard.pauses.get(device)?.nextMs ?? FIRST_PAUSE_MS);
    shard.pauses.set(device, { until: at + pauseMs, nextMs: pauseMs * 2 });
  }

  /** The shard has its own memory limit, or its inputs did not fit the disk of a machine. `demand` includes that. */
  addLarge(job: string, index: number, demand: Demand): void {
    const shard = this.#track(job, index);
    if (shard !== undefined) shard.large = demand;
  }

  /** The demand that `addLarge` has recorded for this shard. If `index` is null, the job's recorded demand with the largest inputs. */
  large(job: string, index: number | null): Demand | undefined {
    const shards = this.#jobs.get(job);
    if (index !== null) return shards?.get(index)?.large;
    const sizeOf = ({ cachedMiB = 0, inputMiB = 0 }: Demand): number => cachedMiB + inputMiB;
    return [...(shards?.values() ?? [])].flatMap(({ large }) => large ?? []).sort((a, b) => sizeOf(b) - sizeOf(a))[0];
  }

  /** The devices that do not get the shard in this round. `othersMay`: another device may run it, busy or not. */
  bar(job: string, index: number, at: number, othersMay: (excluded: ReadonlySet<string>) => boolean): ReadonlySet<string> {
    const shard = this.#jobs.get(job)?.get(index);
    if (shard === undefined) return NOBODY;
    const pausing = pausedDevices(shard, at);
    shard.othersMay = pausing.size > 0 && othersMay(pausing);
    return shard.othersMay ? pausing : NOBODY;
  }

  /** The devices that are barred from the shard, as the last round decided. */
  barred(job: string, index: number, at: number): ReadonlySet<string> {
    const shard = this.#jobs.get(job)?.get(index);
    return shard?.othersMay === true ? pausedDevices(shard, at) : NOBODY;
  }

  done(job: string, index: number): void {
    if (this.#jobs.get(job)?.delete(index) === true) this.#size -= 1;
  }

  closed(job: string): void {
    this.#size -= this.#jobs.get(job)?.size ?? 0;
    this.#jobs.delete(job);
  }

  #track(job: string, index: number): FailedShard | undefined {
    const shards = this.#jobs.get(job) ?? new Map<number, FailedShard>();
    this.#jobs.set(job, shards);
    if (!shards.has(index) && this.#size < MAX_TRACKED_SHARDS) {
      shards.set(index, { pauses: new Map(), othersMay: false });
      this.#size += 1;
    }
    return shards.get(index);
  }
}

interface FailedShard {
  /** By device. */
  readonly pauses: Map<string, { readonly until: number; readonly nextMs: number }>;
  othersMay: boolean;
  large?: Demand;
}

function pausedDevices({ pauses }: FailedShard, at: number): ReadonlySet<string> {
  return new Set([...pauses].flatMap(([device, { until }]) => (at < until ? device : [])));
}

const FIRST_PAUSE_MS = 60_000;
const MAX_PAUSE_MS = 3_600_000;
/** The most shards that are tracked. Beyond that, a machine may fail the same shard repeatedly. */
const MAX_TRACKED_SHARDS = 100_000;
const NOBODY: ReadonlySet<string> = new Set();
