import type { Vitals } from '#contract/agent/vitals.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Inhibit } from './inhibitors.ts';

/** An idle system may sleep as soon as the inhibitor ends, so it is kept across the gap between two shards. */
const LINGER_MS = 5_000;
const RETRY_MS = 60_000;

export interface KeepAwakeOptions {
  readonly inhibit: Inhibit | undefined;
  readonly platform: NodeJS.Platform;
  /** Monotonic, ms. */
  readonly now: () => number;
  readonly log: Pick<Log, 'warn'>;
}

/** Holds the system's inhibitor while the machine works on mains power. */
export class KeepAwake {
  readonly #options: KeepAwakeOptions;
  #release: (() => void) | undefined;
  #workedAt = Number.NEGATIVE_INFINITY;
  #lost: { readonly at: number; readonly reason: string } | undefined;

  constructor(options: KeepAwakeOptions) {
    this.#options = options;
  }

  get isHeld(): boolean {
    return this.#release !== undefined;
  }

  update(isWorking: boolean, { power, paused, owner }: Vitals): void {
    const { inhibit, platform, log } = this.#options;
    const now = this.#options.now();
    if (isWorking) this.#workedAt = now;
    // Some Linux desktops do not lock the screen while logind's idle lock is held, so it is taken only after the user has left.
    const wouldDelayLock = platform === 'linux' && owner === 'present';
    if (power !== 'mains' || paused !== undefined || wouldDelayLock || now - this.#workedAt >= LINGER_MS) return this.stop();
    if (inhibit === undefined || this.isHeld || (this.#lost !== undefined && now - this.#lost.at < RETRY_MS)) return;
    let isLost = false;
    const release = inhibit((reason) => {
      if (reason !== this.#lost?.reason) log.warn({ reason }, 'this machine may sleep while it works');
      this.#lost = { at: this.#options.now(), reason };
      this.#release = undefined;
      isLost = true;
    });
    if (!isLost) this.#release = release;
  }

  stop(): void {
    this.#release?.();
    this.#release = undefined;
  }
}
