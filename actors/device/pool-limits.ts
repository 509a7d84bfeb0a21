import { isDeepStrictEqual } from 'node:util';

import type { ToAgent } from '#contract/agent/agent-link.ts';
import { limitedBy } from '#contract/agent/limited-vitals.ts';
import { type LimitSet, limitsNothing } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { Membership } from '#contract/pools/pool-rules.ts';

/**
 * The limits of one device's pools. The agent enforces them, and reports them back in its vitals. Until then, the coordinator adds them to
 * the vitals itself, and reads the hours in its own time zone.
 */
export class PoolLimits {
  #sets: readonly LimitSet[] = [];
  #reported: Vitals;
  /** What the agent was last sent; at first, what it has from an earlier session. */
  #sent: readonly LimitSet[];

  constructor(vitals: Vitals, membership: Membership) {
    this.#reported = vitals;
    this.#sent = this.#reportedPoolLimits();
    this.assign(membership);
  }

  assign({ pools, rules }: Membership): void {
    const sets: LimitSet[] = pools.map((pool) => ({ ...rules.limits?.get(pool), pool }));
    this.#sets = sets.filter((set) => !limitsNothing(set));
  }

  /** Sends the limits if they differ from those that the agent has. */
  tell(send: (message: ToAgent) => boolean): void {
    if (isDeepStrictEqual(this.#sent, this.#sets)) return;
    if (send({ type: 'limits', limits: [...this.#sets] })) this.#sent = this.#sets;
  }

  /** @param now wall clock, ms */
  vitals(now: number): Vitals {
    if (this.#agentHasCurrentLimits()) return this.#reported;
    const { limits = [], ...sensed } = this.#reported;
    const own = limits.filter(({ pool }) => pool === undefined);
    return limitedBy(own.length === 0 ? sensed : { ...sensed, limits: own }, this.#sets, now);
  }

  /** Takes the vitals of a heartbeat, and returns those that apply; undefined if they cannot have changed. */
  beat(vitals: Vitals | undefined, now: number): Vitals | undefined {
    this.#reported = vitals ?? this.#reported;
    return this.#agentHasCurrentLimits() ? vitals : this.vitals(now);
  }

  #reportedPoolLimits(): LimitSet[] {
    return this.#reported.limits?.filter(({ pool }) => pool !== undefined) ?? [];
  }

  #agentHasCurrentLimits(): boolean {
    return this.#reported.limits === undefined ? this.#sets.length === 0 : isDeepStrictEqual(this.#reportedPoolLimits(), this.#sets);
  }
}
