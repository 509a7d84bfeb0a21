import type { Vitals } from '#contract/agent/vitals.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Inhibit, Inhibitors } from './inhibitors.ts';

/** An idle system may sleep as soon as the inhibitor ends, so it is kept across the gap between two shards. */
const LINGER_MS = 5_000;
const RETRY_MS = 60_000;
/** The inhibitors are chosen again this often, and whenever the user comes or goes. */
const CHOOSE_MS = 5_000;
const CHOOSE_WHILE_PRESENT_MS = 30_000;

export interface KeepAwakeOptions {
  readonly inhibitors: Inhibitors;
  readonly clock: Clock;
  readonly log: Pick<Log, 'warn'>;
}

/** Prevents sleep while the machine works or its limits say `stayAwake`, but not on battery, during a pause or outside its hours. */
export class KeepAwake {
  readonly #options: KeepAwakeOptions;
  readonly #releases = new Map<string, () => void>();
  readonly #failures = new Map<string, { readonly at: number; readonly reason: string }>();
  #wanted: Awaited<ReturnType<Inhibitors>> = {};
  #lastChoice: { readonly until: number; readonly owner: Vitals['owner'] } | undefined;
  #workedAt = Number.NEGATIVE_INFINITY;

  constructor(options: KeepAwakeOptions) {
    this.#options = options;
  }

  get isHeld(): boolean {
    return this.#releases.size > 0 && this.#releases.size === Object.keys(this.#wanted).length;
  }

  /** Never rejects. Calls may overlap. */
  async update(isWorking: boolean, { power, paused, owner, limits = [] }: Vitals): Promise<void> {
    const { inhibitors, clock } = this.#options;
    const now = clock.now();
    const choices = limits.map(({ stayAwake }) => stayAwake);
    if (isWorking || (choices.includes('on') && !choices.includes('off'))) this.#workedAt = now;
    if (power !== 'mains' || paused !== undefined || now - this.#workedAt >= LINGER_MS) return this.stop();
    if (this.#lastChoice?.owner === owner && now < this.#lastChoice.until) return;
    const chosen = (this.#lastChoice = { until: now + (owner === 'present' ? CHOOSE_WHILE_PRESENT_MS : CHOOSE_MS), owner });
    // If the login sessions cannot be read, no inhibitor is held, because a wrong one could keep the screen from locking.
    const wanted = await inhibitors(clock.wall()).catch(({ message }: Error) => this.#recordFailure('all', message));
    if (chosen === this.#lastChoice) this.#setInhibitors(wanted ?? {});
  }

  stop(): void {
    this.#lastChoice = undefined;
    this.#setInhibitors({});
  }

  #setInhibitors(wanted: Readonly<Record<string, Inhibit>>): void {
    this.#wanted = wanted;
    for (const [name, release] of this.#releases) if (!(name in wanted) && this.#releases.delete(name)) release();
    for (const [name, inhibit] of Object.entries(wanted)) {
      const failure = this.#failures.get(name);
      if (this.#releases.has(name) || (failure !== undefined && this.#options.clock.now() - failure.at < RETRY_MS)) continue;
      const release = inhibit((reason) => this.#recordFailure(name, reason));
      // `inhibit` may have reported a new failure before it returned.
      if (this.#failures.get(name) === failure) this.#releases.set(name, release);
    }
  }

  #recordFailure(name: string, reason: string): undefined {
    if (reason !== this.#failures.get(name)?.reason) this.#options.log.warn({ reason }, 'this machine may sleep while it works');
    this.#failures.set(name, { at: this.#options.clock.now(), reason });
    this.#releases.delete(name);
  }
}
