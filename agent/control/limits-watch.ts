import { isDeepStrictEqual } from 'node:util';

import { pausedBy } from '#agent/telemetry/watch-pause.ts';
import { limitedBy } from '#contract/agent/limited-vitals.ts';
import type { LimitSet, MachineLimits } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';

type Watch = (receive: (vitals: Vitals) => void) => () => void;

/** Adds the limits of the machine's user, its admin and its pools to its vitals, and reports a change of them at once. */
export class LimitsWatch {
  /** Wall clock, ms. */
  readonly #now: () => number;
  #sensed: Vitals;
  #own: MachineLimits | null;
  readonly #admin: readonly LimitSet[];
  #pools: readonly LimitSet[] = [];
  #receive: ((vitals: Vitals) => void) | undefined;

  /** @param own null if the user's limits cannot be read. The machine is then paused, because they may have excluded this hour. */
  constructor(now: () => number, sensed: Vitals, own: MachineLimits | null, admin?: MachineLimits) {
    this.#admin = admin === undefined ? [] : [{ ...admin, admin: true }];
    this.#now = now;
    this.#sensed = sensed;
    this.#own = own;
  }

  get isUnreadable(): boolean {
    return this.#own === null;
  }

  get sets(): LimitSet[] {
    return [this.#own ?? {}, ...this.#admin, ...this.#pools];
  }

  get vitals(): Vitals {
    return limitedBy(pausedBy(this.#sensed, this.#own === null ? { until: null } : null), this.sets, this.#now());
  }

  /** Wraps a source of vitals, so that each reading has the limits and is checked against the allowed hours. */
  watch(source: Watch): Watch {
    return (receive) => {
      this.#receive = receive;
      const end = source((vitals) => {
        this.#sensed = vitals;
        receive(this.vitals);
      });
      return () => {
        this.#receive = undefined;
        end();
      };
    };
  }

  setOwn(own: MachineLimits | null): void {
    if (isDeepStrictEqual(own, this.#own)) return;
    this.#own = own;
    this.#receive?.(this.vitals);
  }

  setPools(pools: readonly LimitSet[]): void {
    if (isDeepStrictEqual(pools, this.#pools)) return;
    this.#pools = pools;
    this.#receive?.(this.vitals);
  }
}
