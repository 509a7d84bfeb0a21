import { backoffMs } from '#runtime/actor/backoff.ts';
import type { Clock } from '#runtime/actor/host.ts';

import type { Reach } from './cluster-store.ts';

/**
 * Contact counts as `recent` from `afterFirst` after a series of requests begins until `afterLast` after its last one. Both leave a margin
 * of one database poll, so two nodes that a client tries alternately never record `recent` and `none` at the same time.
 */
const RECENT_MS = { afterFirst: 1_250, afterLast: 2_500 };
/** The silence after which contact isEstablished as `none`. Each `backOff` doubles it; `FORGET_MS` without a `backOff` resets it. */
const NONE_BACKOFF = { minMs: 4_000, maxMs: 300_000 };
const FORGET_MS = 900_000;
/** For this long, a new node that has never served reports no `recent` contact, so that it sends no other node to standby. */
const STARTING_MS = 30_000;

/** Whether clients, agents or a load balancer reach this node. */
export class InboundContact {
  /** Called while a link is down and nothing arrives. They should make idle agents send something. */
  readonly prompts: (() => void)[] = [];
  readonly #clock: Clock;
  readonly #startedAt: number;
  /** When the current series of requests began, and when its last one arrived. */
  #firstAt: number;
  #lastAt: number;
  #standbys = { count: 0, at: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedAt = this.#firstAt = this.#lastAt = clock.now();
  }

  /** Call it for each request and each message of an agent, also on standby. */
  readonly note = (): void => {
    const now = this.#clock.now();
    if (now - this.#lastAt >= RECENT_MS.afterLast) this.#firstAt = now;
    this.#lastAt = now;
  };

  /** The contact state for this node's database row. `isCut`: a link to another node is down. */
  update({ hasServed, isCut }: { readonly hasServed: boolean; readonly isCut: boolean }): Reach['contact'] {
    const now = this.#clock.now();
    if (now - this.#standbys.at >= FORGET_MS) this.#standbys.count = 0;
    const isEstablished = now - this.#firstAt >= RECENT_MS.afterFirst && (hasServed || now - this.#startedAt >= STARTING_MS);
    if (now - this.#lastAt < RECENT_MS.afterLast) return isEstablished ? 'recent' : undefined;
    if (isCut) for (const prompt of this.prompts) prompt();
    return now - this.#lastAt >= backoffMs(this.#standbys.count + 1, NONE_BACKOFF) ? 'none' : undefined;
  }

  /** Call it when this node serves again after it had gone on standby without contact. */
  backOff(): void {
    this.#standbys = { count: this.#standbys.count + 1, at: this.#clock.now() };
  }
}
