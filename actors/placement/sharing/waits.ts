import { YOUNG_MS } from '#actors/services/scheduling/estimates.ts';

import type { PlaceableJob } from '../job-order.ts';
import type { ShardRequest } from '../shard-request.ts';
import { personOf } from './shares.ts';

/** Jobs that one person submits at least this far apart do not count as a series. */
const SUBMISSION_PAUSE_MS = 600_000;

/** The delays that govern when running work makes room for waiting work, in ms. */
export const WAIT_MS = {
  /** The delay from a change to the review that follows it. */
  review: 1_000,
  /** The wait until a probe asks the store whether a job still waits. A large job then reserves a machine. */
  probe: 2_000,
  /** The wait until running work must make room. */
  room: 20_000,
  /** The wait until running work is suspended for work that a caller waits for. */
  awaited: 5_000,
  /** The shortest displacement. The store must first learn of it, and lease the room. */
  displaced: 3_000,
  /** The room of a call stays free for this long, because another call is likely. */
  linger: 10_000,
  /** How long a party may stay below its share because it lends a slot to another party's first shard. */
  loan: 120_000,
  /** An attempt that has run for less than this may be released to make room. */
  young: YOUNG_MS,
};
export type WaitTimes = typeof WAIT_MS;

/** What placement knows about the shards of a job that need an attempt. Times are monotonic, in ms. */
export interface Wait {
  readonly job: PlaceableJob;
  /** Equal for the jobs of one person that fit into the same room. */
  shape: string;
  /** Null while nothing is thought to wait. */
  since: number | null;
  /** The shards that the last probe found. `last` represents all but `first`, which often can use only certain machines. */
  found?: { readonly first: ShardRequest; readonly last: ShardRequest; readonly count: number } | undefined;
  probeAt: number;
  /** The probes since the job last changed. Their intervals grow. */
  probes: number;
  hasLeased: boolean;
  /** The job's submitter had submitted nothing for a while, so the job is probably not part of a series. */
  readonly followsPause: boolean;
  /** How often room was made in vain since the job's last lease. */
  unused: number;
}

/**
 * Tracks which jobs wait. Only the store knows whether a job has a shard to place, and a full grid makes no claims. Probes ask it instead.
 */
export class Waits {
  readonly #ofJobs = new Map<string, Wait>();
  /** By person. Wall clock, ms. */
  readonly #submittedAt = new Map<string, number>();
  readonly #now: () => number;
  readonly #times: WaitTimes;

  constructor(now: () => number, times: WaitTimes) {
    this.#now = now;
    this.#times = times;
  }

  all(): IterableIterator<Wait> {
    return this.#ofJobs.values();
  }

  of(job: string): Wait | undefined {
    return this.#ofJobs.get(job);
  }

  open(job: PlaceableJob): void {
    const before = this.#submittedAt.get(personOf(job)) ?? -Infinity;
    const followsPause = job.submittedAt - before >= SUBMISSION_PAUSE_MS;
    this.#submittedAt.set(personOf(job), Math.max(before, job.submittedAt));
    const wait = this.of(job.job) ?? {
      job,
      shape: '',
      since: null,
      probeAt: Infinity,
      probes: 0,
      hasLeased: false,
      followsPause,
      unused: 0,
    };
    wait.shape = shapeOf(job);
    this.#ofJobs.set(job.job, wait);
  }

  close(job: string): void {
    this.#ofJobs.delete(job);
  }

  /** The job may have more or fewer shards to place than the last probe found. */
  changed(job: string): void {
    const wait = this.of(job);
    if (wait === undefined) return;
    wait.since ??= this.#now();
    wait.probeAt = Math.min(wait.probeAt, this.#now() + this.#times.probe);
    wait.probes = 0;
  }

  /** The shards that the last probe found may have been leased elsewhere. */
  markStale(job: string): void {
    if (this.of(job)?.found !== undefined) this.changed(job);
  }

  probeNow(wait: Wait): void {
    wait.probeAt = 0;
    wait.probes = 0;
  }

  /** `isComplete`: the claim found no further shard. It may have skipped one that only a busy machine can run, so probes continue. */
  leased(job: string, isComplete: boolean): void {
    const wait = this.of(job);
    if (wait === undefined) return;
    wait.hasLeased = true;
    wait.unused = 0;
    if (!isComplete) return this.changed(job);
    wait.found = undefined;
    wait.probes = 0;
    this.probed(wait, []);
  }

  probed(wait: Wait, requests: readonly ShardRequest[]): void {
    const [first] = requests;
    const last = requests.at(-1);
    // Another coordinator may have locked the shards, so the first probe that finds none does not end the wait.
    const isDoubtful = first === undefined && wait.found !== undefined;
    if (!isDoubtful) wait.since = first === undefined ? null : (wait.since ?? this.#now());
    wait.found = first && last && { first, last, count: requests.length };
    wait.probes = isDoubtful ? 0 : wait.probes + 1;
    wait.probeAt = this.#now() + this.#times.probe * 4 ** wait.probes;
  }

  /** The job did not start in the room that was made for it. It waits longer each time, so that running work is left alone. */
  roomWentUnused(job: string): void {
    const wait = this.of(job);
    if (wait?.found === undefined || (wait.since ?? 0) > this.#now()) return;
    wait.since = this.#now() + this.#times.room * 2 ** wait.unused;
    wait.unused += 1;
  }
}

function shapeOf({ tenant, person, priority, deadlineAt, demand }: PlaceableJob): string {
  const { app: _app, work: _work, measured: _measured, cachedMiB: _cached, ...needs } = demand;
  return JSON.stringify([tenant, person, priority, deadlineAt === null, needs]);
}
