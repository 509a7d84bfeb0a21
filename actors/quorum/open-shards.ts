import { SHARD_STATES, type ShardState } from '#contract/jobs/job-states.ts';
import { grown } from '#runtime/grown-bytes.ts';
import type { ShardRow } from '#store/rows.ts';

/** A shard that still takes votes (is open), and was leased. Other open shards need no state. */
export type OpenShard = Pick<ShardRow, 'id' | 'index' | 'coreOnly'>;

const CLOSED: ReadonlySet<ShardState> = new Set(['provisional', 'sealed', 'failed']);

/** Which shards of a job accept votes. It needs one byte per shard. */
export class OpenShards {
  #open: Uint8Array;
  readonly #ids = new Map<number, number>();
  readonly #coreOnly = new Set<number>();

  /** `states` has each shard's state, as an index into SHARD_STATES. */
  constructor(states: Uint8Array, touched: readonly OpenShard[]) {
    const closed = SHARD_STATES.map((state) => (CLOSED.has(state) ? 0 : 1));
    this.#open = states.map((code) => closed[code] ?? 0);
    for (const { id, index, coreOnly } of touched) {
      this.leased(index, id);
      if (coreOnly) this.#coreOnly.add(index);
    }
  }

  /** A job with `each` learns the number of its shards before the first one is leased. */
  resize(count: number): void {
    if (count !== this.#open.length) this.#open = new Uint8Array(count).fill(1);
  }

  /** The job's client has appended shards. */
  grow(count: number): void {
    this.#open = grown(this.#open, count, 1);
  }

  has(index: number): boolean {
    return this.#open[index] === 1;
  }

  /** No shard takes votes. */
  get isEmpty(): boolean {
    return !this.#open.includes(1);
  }

  /**
   * Whether `holds` is true for all open shards below `count`. The check starts with the last shard, which is the least likely to have run.
   */
  every(count: number, holds: (index: number) => boolean): boolean {
    const open = this.#open.subarray(0, count);
    for (let index = open.lastIndexOf(1); index >= 0; index--) if (open[index] === 1 && !holds(index)) return false;
    return true;
  }

  /** Undefined for a closed shard, and for one that was never leased and so has no votes. */
  get(index: number): OpenShard | undefined {
    const id = this.#ids.get(index);
    return this.has(index) && id !== undefined ? { id, index, coreOnly: this.#coreOnly.has(index) } : undefined;
  }

  leased(index: number, id: number): void {
    this.#ids.set(index, id);
  }

  open({ id, index, coreOnly }: OpenShard): void {
    this.#open[index] = 1;
    this.#ids.set(index, id);
    if (coreOnly) this.#coreOnly.add(index);
    else this.#coreOnly.delete(index);
  }

  close(index: number): OpenShard | undefined {
    const shard = this.get(index);
    this.#open[index] = 0;
    this.#ids.delete(index);
    this.#coreOnly.delete(index);
    return shard;
  }
}
