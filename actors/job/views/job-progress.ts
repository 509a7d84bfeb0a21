import type { JobSummary } from '#contract/api/live.ts';

import type { Pace } from '../job.protocol.ts';

/** A shorter observation gives an estimate that misleads more than it helps. */
const MIN_OBSERVED_MS = 2_000;

/** The share of a job's work that is done, including what running shards report, and the time that the rest will take at the rate so far. */
export class JobProgress {
  /** By shard and attempt. */
  readonly #running = new Map<number, Map<number, number>>();
  #pace: (Pace & { readonly at: number }) | undefined;
  #start: { readonly at: number; readonly done: number } | null = null;

  /** Work is under way. The first call after the start or after `pause` begins the observation. `finished` counts whole shards. */
  working(at: number, finished: number): void {
    this.#start ??= { at, done: finished + this.#runningSum() };
  }

  pause(): void {
    this.#start = null;
  }

  report(index: number, attempt: number, fraction: number): void {
    this.#running.set(index, (this.#running.get(index) ?? new Map<number, number>()).set(attempt, fraction));
  }

  /** The attempt has ended. Without one, the shard has finished or starts again. */
  forget(index: number, attempt?: number): void {
    if (attempt === undefined) this.#running.delete(index);
    else this.#running.get(index)?.delete(attempt);
  }

  /** Returns whether the reason for having no estimate has changed. */
  paced(pace: Pace, at: number): boolean {
    const before = this.#obstacle();
    this.#pace = { ...pace, at };
    // A report may arrive after its attempt was released.
    for (const own of this.#running.values()) for (const attempt of own.keys()) if (!pace.attempts.has(attempt)) own.delete(attempt);
    return before !== this.#obstacle();
  }

  view(at: number, finished: number, shards: number, isSuspended: boolean): NonNullable<JobSummary['progress']> {
    const done = Math.min(shards, finished + this.#runningSum());
    const [fraction, noEstimate] = [done / shards, this.#obstacle(isSuspended)];
    const [observedMs, gained] = this.#start === null ? [0, 0] : [at - this.#start.at, done - this.#start.done];
    if (noEstimate !== undefined) return { fraction, secondsLeft: null, noEstimate };
    if (observedMs < MIN_OBSERVED_MS || gained <= 0) return { fraction, secondsLeft: null };
    const [byRateMs, leastMs] = [((shards - done) * observedMs) / gained, (this.#pace?.atLeastMs ?? 0) - (at - (this.#pace?.at ?? at))];
    return { fraction, secondsLeft: Math.round((isSuspended ? byRateMs + Math.max(0, leastMs) : Math.max(byRateMs, leastMs)) / 1_000) };
  }

  /** While more shards wait than have started, the end depends on the rate and not on a single shard. */
  #obstacle(isSuspended = false): 'suspended' | 'overdue' | undefined {
    const { waiting = 0, suspended = 0, attempts, atLeastMs } = this.#pace ?? {};
    if (!isSuspended && waiting > (attempts?.size ?? 0)) return undefined;
    if (isSuspended || suspended > 0) return suspended > 0 && atLeastMs ? undefined : 'suspended';
    return atLeastMs === null ? 'overdue' : undefined;
  }

  /** A shard is as far as its best attempt. */
  #runningSum(): number {
    return [...this.#running.values()].reduce((sum, own) => sum + Math.max(0, ...own.values()), 0);
  }
}
