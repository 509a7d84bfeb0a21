import type { Fence } from '#contract/primitives.ts';
import type { AttemptRow } from '#store/rows.ts';
import type { Lease } from '#store/claims.ts';

/**
 * The leases that may still vote when a life of a job begins. Of each, either its device still computes, or it has lost the work, or it has
 * voted and a fail-over of the database has lost the vote: then its agent has it still, and sends it again when it is recalled.
 */
export class InheritedLeases {
  /** Those that no device has come back with, by the number of their fence. */
  readonly #unclaimed: Map<number, AttemptRow>;
  readonly #byDevice: ReadonlyMap<string, readonly AttemptRow[]>;

  constructor(attempts: readonly AttemptRow[]) {
    this.#unclaimed = new Map(attempts.map((attempt) => [attempt.fence.seq, attempt]));
    this.#byDevice = Map.groupBy(attempts, ({ device }) => device);
  }

  get isEmpty(): boolean {
    return this.#byDevice.size === 0;
  }

  byDevice(): { device: string; fences: Fence[] }[] {
    return Array.from(this.#byDevice, ([device, own]) => ({ device, fences: own.map(({ fence }) => fence) }));
  }

  /** Those that the device of this lease had for the same shard. */
  before({ device, index, fence }: Lease): Fence[] {
    return (this.#byDevice.get(device) ?? []).flatMap((one) => (one.index === index && one.fence.seq !== fence.seq ? one.fence : []));
  }

  /** Its device has said what became of it. */
  claimed(fence: Fence): void {
    this.#unclaimed.delete(fence.seq);
  }

  /** Answers those of which no device has said anything, once. */
  giveUp(): AttemptRow[] {
    const unclaimed = [...this.#unclaimed.values()];
    this.#unclaimed.clear();
    return unclaimed;
  }
}
