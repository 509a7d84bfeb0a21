import type { shardActivity } from '#contract/api/interruptions.ts';
import type { JobSummary } from '#contract/api/live.ts';

import type { JobPace } from '../job.protocol.ts';

/** A shorter observation gives an estimate that misleads more than it helps. */
const MIN_OBSERVED_MS = 2_000;
/** Shorter shards are leased in batches, so the number of their leases is averaged over this time. */
const SHORT_SHARD_MS = 2_000;

interface Reported {
  readonly fraction: number;
  /** Whether the attempt is leased. A silent machine may return with a lost attempt, whose program need not report again. */
  isLive: boolean;
}

interface Observation {
  readonly at: number;
  readonly done: number;
  /** The running shards at the last view, their recent average, and their sum over time. */
  slots?: { readonly at: number; readonly running: number; readonly recent: number; readonly totalMs: number };
}

/**
 * The share of a job's work that is done, including what running shards report, and the time that the rest will take on its present slots.
 */
export class JobProgress {
  /** By shard and attempt. */
  readonly #running = new Map<number, Map<number, Reported>>();
  #pace: (JobPace & { readonly at: number }) | undefined;
  #start: Observation | null = null;

  /** Work is under way. The first call after the start or after `pause` begins the observation. `finished` counts whole shards. */
  working(at: number, finished: number): void {
    this.#start ??= { at, done: finished + this.#runningSum() };
  }

  pause(): void {
    this.#start = null;
  }

  report(index: number, attempt: number, fraction: number): void {
    const own = this.#running.get(index) ?? new Map<number, Reported>();
    this.#running.set(index, own.set(attempt, { fraction, isLive: true }));
  }

  /** The attempt no longer counts, unless `paced` lists it again. Without `attempt`, the shard has finished or starts again. */
  forget(index: number, attempt?: number): void {
    if (attempt === undefined) return void this.#running.delete(index);
    const reported = this.#running.get(index)?.get(attempt);
    if (reported !== undefined) reported.isLive = false;
  }

  /** Returns whether the progress or the reason for having no estimate has changed. */
  paced(pace: JobPace, at: number): boolean {
    const obstacleBefore = this.#obstacle();
    const sumBefore = this.#runningSum();
    this.#pace = { ...pace, at };
    // A report may arrive after its attempt was released.
    for (const own of this.#running.values()) for (const [attempt, reported] of own) reported.isLive = pace.attempts.has(attempt);
    return obstacleBefore !== this.#obstacle() || sumBefore !== this.#runningSum();
  }

  /** Call it after each change of `activity`. */
  view(at: number, finished: number, shards: number, activity: ReturnType<typeof shardActivity>): NonNullable<JobSummary['progress']> {
    const { running, suspended, waiting } = activity;
    const isSuspended = running === 0 && suspended > 0;
    const done = Math.min(shards, finished + this.#runningSum());
    const fraction = done / shards;
    const start = this.#start ?? { at, done };
    const { recent, totalMs } = observeSlots(start, at, running);
    const noEstimate = this.#obstacle(isSuspended);
    if (noEstimate !== undefined) return { fraction, secondsLeft: null, noEstimate };
    const gained = done - start.done;
    if (at - start.at < MIN_OBSERVED_MS || gained <= 0 || running + suspended === 0) return { fraction, secondsLeft: null };
    const shardMs = totalMs / gained;
    // While shards wait, the job's slots limit its rate, and other jobs may just have taken some. One waiting shard may be the merge.
    const intervalMs =
      waiting > 1 && running > 0 ? shardMs / (shardMs < SHORT_SHARD_MS ? Math.max(1, recent) : running) : (at - start.at) / gained;
    const byRateMs = (shards - done) * intervalMs;
    const leastMs = (this.#pace?.atLeastMs ?? 0) - (at - (this.#pace?.at ?? at));
    return { fraction, secondsLeft: Math.round((isSuspended ? byRateMs + Math.max(0, leastMs) : Math.max(byRateMs, leastMs)) / 1_000) };
  }

  /** While more shards wait than have started, the end depends on the rate and not on a single shard. */
  #obstacle(isSuspended = false): 'suspended' | 'overdue' | undefined {
    const { waiting = 0, suspended = 0, attempts, atLeastMs } = this.#pace ?? {};
    if (!isSuspended && waiting > (attempts?.size ?? 0)) return undefined;
    if (isSuspended || suspended > 0) return suspended > 0 && atLeastMs ? undefined : 'suspended';
    return atLeastMs === null ? 'overdue' : undefined;
  }

  /** The total progress of the running shards. A shard is as far as its best attempt. */
  #runningSum(): number {
    const counted = ({ fraction, isLive }: Reported): number => (isLive ? fraction : 0);
    return [...this.#running.values()].reduce((sum, own) => sum + Math.max(0, ...Array.from(own.values(), counted)), 0);
  }
}

function observeSlots(start: Observation, at: number, running: number): NonNullable<Observation['slots']> {
  const last = start.slots ?? { at: start.at, running, recent: running, totalMs: 0 };
  const recent = last.running + (last.recent - last.running) * Math.exp((last.at - at) / SHORT_SHARD_MS);
  start.slots = { at, running, recent, totalMs: last.totalMs + last.running * (at - last.at) };
  return start.slots;
}
