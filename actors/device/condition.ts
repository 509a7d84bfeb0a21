import { isDiskFull, isTooHot, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';

import type { Draining } from './draining.ts';
import type { Stay } from './open-generations.ts';

/** Work that a machine gives back may be behind results on a slow line, and the word that nobody wants the machine any more overtakes it. */
const OVERTAKEN_MS = 30_000;

/** How one machine is, as far as that decides what it is given and what should leave it. */
export class Condition {
  readonly #draining: Draining;
  #vitals: Vitals;
  #tooHot: boolean;
  /** Monotonic, ms. */
  readonly #now: () => number;
  #excusedUntil = Number.NEGATIVE_INFINITY;
  /** Its connection is lost, so it is unknown whether its agent is still running. */
  unheard = false;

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

  /** Its battery, its heat or its owner ask for it. */
  get wantedBack(): boolean {
    return this.#tooHot || isWantedBack(this.#vitals);
  }

  /** Only a machine that is drained, reclaimed by its user or out of disk space may release work without a failure being counted. */
  get mayGiveBack(): boolean {
    return this.#draining.on || this.wantedBack || isDiskFull(this.#vitals) || this.#now() < this.#excusedUntil;
  }

  /** Draining or pausing a device also frees its memory. A device that is too hot starts nothing new, even if no other device can. */
  get takesNothing(): boolean {
    return this.#draining.on || this.paused || this.#tooHot;
  }

  /** Its heat alone keeps it from taking anything, and passes. */
  get coolsDown(): boolean {
    return this.#tooHot && !this.#draining.on && !this.paused;
  }

  /** Owners and batteries are asked for patience where nobody else has room: docs/decisions/0023. */
  get stay(): Stay {
    if (this.takesNothing) return 'leave';
    if (this.unheard) return 'unheard';
    return this.wantedBack ? 'makeWay' : 'back';
  }

  /** It was drained or reclaimed by its user, and is available again. */
  lentAgain(): void {
    this.#excusedUntil = this.#now() + OVERTAKEN_MS;
  }

  /** @returns whether that changes anything about whose it is */
  heard(now: Vitals): boolean {
    const { paused, wantedBack, takesNothing } = this;
    this.#tooHot = isTooHot(now, this.#tooHot);
    this.#vitals = now;
    if (wantedBack && !this.wantedBack) this.lentAgain();
    return paused !== this.paused || wantedBack !== this.wantedBack || takesNothing !== this.takesNothing;
  }
}
