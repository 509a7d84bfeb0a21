import { isDeepStrictEqual } from 'node:util';

import type { AttemptSpec, ToAgent } from '#contract/agent/agent-link.ts';
import { limitedBy } from '#contract/agent/limited-vitals.ts';
import { forbidsOwnerAny, type LimitSet, limitsNothing, MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { Membership } from '#contract/pools/pool-rules.ts';

/**
 * The limits of one device's pools. An agent with the feature `machine-limits` enforces them, and reports them back in its vitals. Until
 * then, and always for an agent up to data format 2, the coordinator adds them to the vitals itself, and reads the hours in its own time
 * zone.
 */
export class PoolLimits {
  readonly #isEnforcedByAgent: boolean;
  readonly #features: ReadonlySet<string>;
  #sets: readonly LimitSet[] = [];
  #reported: Vitals;
  /** What the agent was last sent; at first, what it has from an earlier session. */
  #sent: readonly LimitSet[];

  constructor(isEnforcedByAgent: boolean, vitals: Vitals, membership: Membership, features: ReadonlySet<string> = new Set()) {
    this.#features = features;
    this.#isEnforcedByAgent = isEnforcedByAgent;
    this.#reported = vitals;
    this.#sent = this.#reportedPoolLimits();
    this.assign(membership);
  }

  assign({ pools, rules }: Membership): void {
    const sets: LimitSet[] = pools.map((pool) => ({ ...rules.limits?.get(pool), pool }));
    // An agent that does not know a limit would never report an equal set back.
    for (const [name, { feature }] of Object.entries(MACHINE_SETTINGS))
      if (feature !== null && !this.#features.has(feature)) for (const set of sets) delete set[name as keyof LimitSet];
    this.#sets = sets.filter((set) => !limitsNothing(set));
  }

  /** Sends the limits if they differ from those that the agent has. */
  tell(send: (message: ToAgent) => boolean): void {
    if (!this.#isEnforcedByAgent || isDeepStrictEqual(this.#sent, this.#sets)) return;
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

  /**
   * Applies the pool's limits to a command. An agent up to data format 2 knows of no ban on `owner: any`, so its commands must not exempt
   * the attempt.
   */
  restrict(command: AttemptSpec): AttemptSpec {
    if (this.#isEnforcedByAgent || command.through === undefined || !forbidsOwnerAny(this.#sets)) return command;
    return { ...command, through: command.through.filter((disturbance) => disturbance !== 'owner') };
  }

  #reportedPoolLimits(): LimitSet[] {
    return this.#reported.limits?.filter(({ pool }) => pool !== undefined) ?? [];
  }

  #agentHasCurrentLimits(): boolean {
    return this.#reported.limits === undefined ? this.#sets.length === 0 : isDeepStrictEqual(this.#reportedPoolLimits(), this.#sets);
  }
}
