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
  readonly #lost = new Map<string, { readonly at: number; readonly reason: string }>();
  #wanted: Awaited<ReturnType<Inhibitors>> = {};
  #chosen: { readonly until: number; readonly owner: Vitals['owner'] } | undefined;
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
    if (this.#chosen?.owner === owner && now < this.#chosen.until) return;
    const chosen = (this.#chosen = { until: now + (owner === 'present' ? CHOOSE_WHILE_PRESENT_MS : CHOOSE_MS), owner });
    // If the login sessions cannot be read, no inhibitor is held, because a wrong one could keep the screen from locking.
    const wanted = await inhibitors(clock.wall()).catch(({ message }: Error) => this.#lose('all', message));
    if (chosen === this.#chosen) this.#hold(wanted ?? {});
  }

  stop(): void {
    this.#chosen = undefined;
    this.#hold({});
  }

  #hold(wanted: Readonly<Record<string, Inhibit>>): void {
    this.#wanted = wanted;
    for (const [name, release] of this.#releases) if (!(name in wanted) && this.#releases.delete(name)) release();
    for (const [name, inhibit] of Object.entries(wanted)) {
      const lost = this.#lost.get(name);
      if (this.#releases.has(name) || (lost !== undefined && this.#options.clock.now() - lost.at < RETRY_MS)) continue;
      const release = inhibit((reason) => this.#lose(name, reason));
      if (this.#lost.get(name) === lost) this.#releases.set(name, release);
    }
  }

  #lose(name: string, reason: string): undefined {
    if (reason !== this.#lost.get(name)?.reason) this.#options.log.warn({ reason }, 'this machine may sleep while it works');
    this.#lost.set(name, { at: this.#options.clock.now(), reason });
    this.#releases.delete(name);
  }
}
