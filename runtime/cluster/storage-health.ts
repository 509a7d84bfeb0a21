import { backoffMs } from '#runtime/actor/backoff.ts';
import type { Clock } from '#runtime/actor/host.ts';

import type { Reach } from './cluster-store.ts';

const CHECK_MS = 1_500;
/** How long checks must fail, or pass, to change the state. If the object store is down for all nodes, all notice within this time. */
const DOWN_MS = 5_000;
const UP_BACKOFF = { minMs: 7_000, maxMs: 60_000 };
const FORGET_MS = 300_000;

/**
 * Whether this node can use its object store and its disk.
 *
 *   unknown, recovering ──checks keep passing──▶ ok ──one fails──▶ unknown
 *   unknown, recovering ──checks keep failing──▶ down ──one passes──▶ recovering
 *
 * The time to become ok doubles with each outage, until the checks have passed for `FORGET_MS`.
 */
export class StorageHealth {
  /** Tests the storage, and resolves to the problem or null. It must not reject. While it is unset, the state stays unknown. */
  check: (() => Promise<string | null>) | undefined;
  /** The last problem that a check has found. */
  problem = '';
  readonly #clock: Clock;
  #state: Reach['storage'];
  #checkedAt = -Infinity;
  /** The current run of equal results. */
  #run: { readonly passes: boolean; readonly since: number } | undefined;
  #outages = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The storage state for this node's database row. Starts a check if one is due. */
  update(): Reach['storage'] {
    const now = this.#clock.now();
    if (now - this.#checkedAt >= CHECK_MS) {
      this.#checkedAt = now;
      void this.check?.().then((problem) => this.#advance(problem));
    }
    return this.#state;
  }

  #advance(problem: string | null): void {
    const now = this.#clock.now();
    const passes = problem === null;
    if (this.#run?.passes !== passes) this.#run = { passes, since: now };
    const ms = now - this.#run.since;
    this.problem = problem ?? this.problem;
    if (passes) {
      if (ms >= backoffMs(Math.max(1, this.#outages), UP_BACKOFF)) this.#state = 'ok';
      else if (this.#state === 'down') this.#state = 'recovering';
      if (ms >= FORGET_MS) this.#outages = 0;
    } else if (ms >= DOWN_MS) {
      if (this.#state !== 'down') this.#outages += 1;
      this.#state = 'down';
    } else if (this.#state === 'ok') this.#state = undefined;
  }
}
