import { backoffMs } from '#runtime/actor/backoff.ts';
import type { Clock } from '#runtime/actor/host.ts';

import type { Reach } from './cluster-store.ts';

/**
 * Contact is `recent` from a poll after its start until a poll before it could be `none`. When a client tries two nodes in turn, their rows
 * therefore never say `recent` and `none` at once.
 */
const RECENT_MS = { afterFirst: 1_250, afterLast: 2_500 };
/** The time for `none`. It doubles with each `backOff`, until there has been none for `FORGET_MS`. */
const NONE_BACKOFF = { minMs: 4_000, maxMs: 300_000 };
const FORGET_MS = 900_000;
/** A node that has just started displaces no other node. */
const STARTING_MS = 30_000;

/** Whether clients, agents or a load balancer reach this node. */
export class InboundContact {
  /** Called while a link is down and nothing arrives. They should make idle agents send something. */
  readonly prompts: (() => void)[] = [];
  readonly #clock: Clock;
  readonly #startedAt: number;
  /** The current run of contacts. */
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

  /** What to record at this poll. */
  update({ hasServed, isCut }: { readonly hasServed: boolean; readonly isCut: boolean }): Reach['contact'] {
    const now = this.#clock.now();
    if (now - this.#standbys.at >= FORGET_MS) this.#standbys.count = 0;
    const counts = now - this.#firstAt >= RECENT_MS.afterFirst && (hasServed || now - this.#startedAt >= STARTING_MS);
    if (now - this.#lastAt < RECENT_MS.afterLast) return counts ? 'recent' : undefined;
    if (isCut) for (const prompt of this.prompts) prompt();
    return now - this.#lastAt >= backoffMs(this.#standbys.count + 1, NONE_BACKOFF) ? 'none' : undefined;
  }

  /** Call it when this node serves again after it had gone on standby without contact. */
  backOff(): void {
    this.#standbys = { count: this.#standbys.count + 1, at: this.#clock.now() };
  }
}
