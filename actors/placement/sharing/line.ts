import { claimantOf } from '../demand.ts';
import { byUrgency, type PlaceableJob } from '../job-order.ts';
import type { KnownQuotas } from '../known-quotas.ts';
import { precedesOwnWork } from './sessions.ts';
import { NO_USAGE, partyOf, personOf, type Shares, type ShareUsage } from './shares.ts';

/** A small shard has one core, no GPU, and at most this much memory. */
const SMALL_SHARD_MIB = 4_096;

/**
 * Whether the job gets one attempt despite the rival's priority, if its party runs nothing. Between different people that holds for a small
 * shard or a build. Among one person's jobs it holds only for work that a caller waits for.
 */
export function isOwedOne(job: PlaceableJob, rival: PlaceableJob): boolean {
  const { cores, gpus, memoryMiB, isAwaited, isBuild } = job.demand;
  if (job.priority < 0 && job.tenant === rival.tenant) return false;
  return personOf(job) === personOf(rival) ? isAwaited : isBuild || (cores <= 1 && gpus === 0 && memoryMiB <= SMALL_SHARD_MIB);
}

export function isRequested({ demand }: PlaceableJob): boolean {
  return claimantOf(demand) === 'request';
}

/** Negative if `job` gets a free slot before `rival`, and 0 for equal rights. `lost` is subtracted from the rival's usage. */
export function precedence(shares: Shares, job: PlaceableJob, rival: PlaceableJob, lost: ShareUsage = NO_USAGE): number {
  if (job.job === rival.job) return 0;
  // A model serves everyone, so no share delays the server for which requests wait. Such servers take turns.
  if (isRequested(job) || isRequested(rival)) return Number(isRequested(rival)) - Number(isRequested(job)) || byUrgency(job, rival);
  if (precedesOwnWork(shares, job, rival)) return -1;
  if (precedesOwnWork(shares, rival, job)) return 1;
  const own = shares.shareAgainst(job, rival);
  const other = shares.shareAgainst(rival, job, lost, -1);
  if (job.tenant !== rival.tenant) return own - other;
  if (own === 0 && other > 0 && isOwedOne(job, rival)) return -1;
  if (other === 0 && own > 0 && isOwedOne(rival, job)) return 1;
  return job.person === rival.person ? byUrgency(job, rival) : rival.priority - job.priority || own - other;
}

/** Like `precedence`; parties with equal rights alternate. */
export function comesFirst(shares: Shares, job: PlaceableJob, rival: PlaceableJob): boolean {
  return (precedence(shares, job, rival) || shares.servedAt(partyOf(job, rival)) - shares.servedAt(partyOf(rival, job))) < 0;
}

/** Splits work into lanes, whose order does not depend on shares. A person has three: sessions, work that a caller waits for, and the rest. */
export function lanesOf<T>(shares: Shares, items: Iterable<T>, jobOf: (item: T) => PlaceableJob): T[][] {
  const lanes = Map.groupBy(
    items,
    (item) => `${jobOf(item).demand.policy.isAttended ? 'session' : jobOf(item).demand.isAwaited} ${personOf(jobOf(item))}`,
  );
  const isServed = ({ job, demand }: PlaceableJob): number => Number(demand.isAwaited && shares.isRunning(job));
  const inOrder = (a: PlaceableJob, b: PlaceableJob): number =>
    a === b ? 0 : b.priority - a.priority || isServed(a) - isServed(b) || byUrgency(a, b);
  return Array.from(lanes.values(), (lane) => lane.sort((a, b) => inOrder(jobOf(a), jobOf(b))));
}

/** Work in the order in which it is served. That order changes with every attempt that is added to the shares. */
export class Line<T extends { readonly job: PlaceableJob }> {
  readonly #shares: Shares;
  readonly #quotas: KnownQuotas | undefined;
  /** The lanes of each tenant. A lane's first item is at its end. */
  readonly #tenants: T[][][];

  constructor(shares: Shares, items: Iterable<T>, quotas?: KnownQuotas) {
    const lanes = lanesOf(shares, items, ({ job }) => job).map((lane) => lane.reverse());
    this.#shares = shares;
    this.#quotas = quotas;
    this.#tenants = [...Map.groupBy(lanes, (lane) => lane[0]?.job.tenant).values()];
  }

  /** Offers the first item again and again, until `serve` is `done` with all. Returns false after a `stop`. */
  serve(serve: (item: T) => 'again' | 'done' | 'stop'): boolean {
    for (;;) {
      const lane = this.#first(this.#tenants.map((lanes) => this.#first(lanes)));
      const item = lane.at(-1);
      if (item === undefined) return true;
      const outcome = serve(item);
      if (outcome === 'stop') return false;
      if (outcome === 'done') lane.pop();
    }
  }

  #first(lanes: readonly T[][]): T[] {
    let first: T[] = [];
    // Jobs in different pools are not ordered, so the first pass may have passed over a rival of its winner.
    for (const lane of lanes.length > 2 ? [...lanes, ...lanes] : lanes) {
      const job = lane.at(-1)?.job;
      const best = first.at(-1)?.job;
      if (job === undefined || lane === first) continue;
      if (best === undefined || this.#overtakes(job, best)) first = lane;
    }
    return first;
  }

  /** A job for certain pools goes before one that it does not compete with, because the next job in that lane may compete. */
  #overtakes(job: PlaceableJob, other: PlaceableJob): boolean {
    const order = this.#quotas?.resourceOrder(job, other) ?? 0;
    if (order !== 0) return order < 0;
    if (this.#shares.compete(job, other)) return comesFirst(this.#shares, job, other);
    return job.demand.scope.pools !== undefined && other.demand.scope.pools === undefined;
  }
}
