import { isDeepStrictEqual } from 'node:util';

import { type ModelBar, modelBarOf } from '#contract/agent/model-bars.ts';
import { isDiskFull, isTooHot, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';

import type { Draining } from './draining.ts';
import type { MoveAdvice } from './models/open-generations.ts';

/**
 * On a slow connection, a release may be queued behind results, and arrive after the heartbeat that reports the machine as available again.
 * For this long after that heartbeat, a release does not count as a failure.
 */
const RELEASE_RACE_MS = 30_000;

/** A machine's drain, power, temperature and user activity, as far as they decide which work it gets and which must leave. */
export class Condition {
  readonly #draining: Draining;
  #vitals: Vitals;
  #tooHot: boolean;
  /** Monotonic, ms. */
  readonly #now: () => number;
  #excusedUntil = Number.NEGATIVE_INFINITY;
  /** The device's connection is lost, so it is unknown whether its agent is still running. */
  isDisconnected = false;

  constructor(vitals: Vitals, draining: Draining, now: () => number) {
    this.#draining = draining;
    this.#now = now;
    this.#vitals = vitals;
    // For a warm device, it is unknown whether the agent is suspending its work until it has cooled down.
    this.#tooHot = isTooHot(vitals, true);
  }

  get vitals(): Vitals {
    return this.#vitals;
  }

  get paused(): boolean {
    return this.#vitals.paused !== undefined;
  }

  get tooHot(): boolean {
    return this.#tooHot;
  }

  /** The machine is on battery, too hot, or in use by its user. */
  get isAvoided(): boolean {
    return this.#tooHot || isWantedBack(this.#vitals);
  }

  /**
   * Only a machine that is drained, reclaimed by its user, newly limited or out of disk space may release work without a failure being
   * counted.
   */
  get mayRelease(): boolean {
    return this.#draining.on || this.isAvoided || isDiskFull(this.#vitals) || this.#now() < this.#excusedUntil;
  }

  /** Whether the device takes no new model work, even if no other device can serve it. */
  get refusesModelWork(): boolean {
    return this.#draining.on || this.paused || this.#tooHot || this.modelBar === 'models';
  }

  /** Why the machine's limits forbid loading a model now; undefined if they do not. */
  get modelBar(): ModelBar | undefined {
    return modelBarOf(this.#vitals);
  }

  /** The machine's user has paused the agent, and may resume it at any time. */
  get isPausedByUser(): boolean {
    return this.paused && this.#vitals.outsideHours !== true && !this.#draining.on;
  }

  /** The machine's temperature is the only reason why it takes no work, so the state is temporary. */
  get coolsDown(): boolean {
    return this.#tooHot && !this.#draining.on && !this.paused;
  }

  /**
   * Whether running completions must move. On a machine that is in use or on battery, they stay if no other device has free capacity
   * (decision 0023).
   */
  get moveAdvice(): MoveAdvice {
    if (this.refusesModelWork) return 'leave';
    if (this.isDisconnected) return 'unheard';
    return this.isAvoided ? 'makeWay' : 'back';
  }

  /** Called when a device that was drained, or reclaimed by its user, is available again, and when its limits change. */
  becameAvailable(): void {
    this.#excusedUntil = this.#now() + RELEASE_RACE_MS;
  }

  /** Applies new telemetry. Returns whether the machine's availability or its limits have changed. */
  received(now: Vitals): boolean {
    const { paused, isAvoided, refusesModelWork, modelBar } = this;
    const hasOtherLimits = !isDeepStrictEqual(now.limits, this.#vitals.limits);
    this.#tooHot = isTooHot(now, this.#tooHot);
    this.#vitals = now;
    if (hasOtherLimits || (isAvoided && !this.isAvoided)) this.becameAvailable();
    if (modelBar !== this.modelBar) return true;
    return hasOtherLimits || paused !== this.paused || isAvoided !== this.isAvoided || refusesModelWork !== this.refusesModelWork;
  }
}
