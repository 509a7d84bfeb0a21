import type { JobInterruptions } from '#contract/api/live.ts';
import type { Context } from '#runtime/actor/actor.ts';

import type { JobProtocol } from './job.protocol.ts';

/** A recount waits `ms` for further changes, or `times` as long as the last count took, but at most `maxMs`. */
const DELAY = { ms: 250, times: 20, maxMs: 30_000 };

/** Keeps a copy of the store's sums of a job's interruptions. It reads nothing until an attempt is disturbed: suspended, copied or lost. */
export class InterruptionCounter {
  sums: JobInterruptions | null;
  readonly #context: Context<typeof JobProtocol>;
  readonly #read: () => Promise<JobInterruptions | null>;
  readonly #onChange: () => void;
  #state: 'undisturbed' | 'counted' | 'due' | 'ended';
  #delayMs = DELAY.ms;
  #reads = 0;

  constructor(context: Context<typeof JobProtocol>, sums: JobInterruptions | null, read: () => Promise<typeof sums>, onChange: () => void) {
    this.#context = context;
    this.sums = sums;
    this.#read = read;
    this.#onChange = onChange;
    this.#state = sums === null ? 'undisturbed' : 'counted';
  }

  /** A change of attempts has been committed. */
  changed(isDisturbance = false): void {
    if (this.#state !== 'counted' && !(isDisturbance && this.#state === 'undisturbed')) return;
    this.#state = 'due';
    this.#context.after(this.#delayMs, () => this.#count());
  }

  /** The job's end has been committed. */
  async finish(): Promise<void> {
    if (this.#state === 'undisturbed') return;
    this.#state = 'ended';
    this.sums = await this.#read();
  }

  #count(): void {
    if (this.#state === 'ended') return;
    this.#state = 'counted';
    const startedAt = this.#context.clock.now();
    const read = ++this.#reads;
    this.#context.pipe(this.#read(), (result) => {
      this.#delayMs = Math.min(DELAY.maxMs, Math.max(DELAY.ms, DELAY.times * (this.#context.clock.now() - startedAt)));
      if (!result.ok) return this.changed();
      if (this.#state === 'ended' || read < this.#reads) return;
      if (result.value === null && this.#state === 'counted') this.#state = 'undisturbed';
      if (JSON.stringify(result.value) === JSON.stringify(this.sums)) return;
      this.sums = result.value;
      this.#onChange();
    });
  }
}
