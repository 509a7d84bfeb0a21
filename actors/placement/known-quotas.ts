import { addAttempts, attemptsLeft, type QuotaLevel, type QuotaLevels, type QuotaNeed, quotaNeeds } from '#store/rules/quota.ts';

import type { PlaceableJob } from './job-order.ts';
import { partyOf, personOf } from './sharing/shares.ts';

/** The store learns of a resumption from the agent, usually within this time. */
const RESUMPTION_MS = 3_000;

/**
 * The quotas as the last claims read them, plus what was placed since. Quotas apply across coordinators, so the store counts them
 * (store/rules/quota.ts).
 */
export class KnownQuotas {
  readonly #levels = new Map<string, QuotaLevel>();
  /** The quotas whose use may have fallen since the last claim. */
  readonly #freed = new Set<string>();
  readonly #needs = new WeakMap<PlaceableJob, readonly QuotaNeed[]>();
  /** The sequence number of the last `take`, by counted resource and party. */
  readonly #takenAt = new Map<string, number>();
  #takes = 0;
  #resuming: (QuotaNeed & { readonly until: number })[] = [];
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Records what a claim has read for a job with candidates. */
  setLevels(job: PlaceableJob, levels: QuotaLevels | undefined): void {
    this.#resuming = this.#resuming.filter(({ until }) => until > this.#now());
    for (const { key } of this.#needsOf(job)) {
      const level = levels?.get(key);
      this.#freed.delete(key);
      if (level === undefined) this.#levels.delete(key);
      else this.#levels.set(key, level);
      for (const need of this.#resuming) if (need.key === key) addAttempts(this.#levels, need, 1);
    }
  }

  /** Placement has resumed an attempt. New attempts must not take its quota while the store still counts it as suspended. */
  resumed(job: PlaceableJob): void {
    for (const need of this.#limiting(job))
      if (need.kind === 'running' || need.kind === 'cores') this.#resuming.push({ ...need, until: this.#now() + RESUMPTION_MS });
  }

  /** One more attempt of this job was placed. */
  take(job: PlaceableJob): void {
    for (const need of this.#limiting(job)) addAttempts(this.#levels, need, 1);
    this.#takes += 1;
    for (const name of Object.keys(job.demand.uses ?? {}))
      for (const party of [job.tenant, personOf(job)]) this.#takenAt.set(`${name} ${party}`, this.#takes);
  }

  /**
   * Negative if `job` gets the last units of a counted resource before `rival`; 0 if they compete for none. Their parties alternate,
   * because their shares of machines say nothing about that resource.
   */
  resourceOrder(job: PlaceableJob, rival: PlaceableJob): number {
    if (job.demand.uses === undefined || rival.demand.uses === undefined) return 0;
    const needs = [...this.#needsOf(job), ...this.#needsOf(rival)].filter(({ kind }) => kind === 'resource');
    const isShared = (need: QuotaNeed): boolean => needs.some((other) => other !== need && other.key === need.key);
    const scarce = needs.find((need) => isShared(need) && attemptsLeft(this.#levels, need) <= 1);
    if (scarce === undefined) return 0;
    if (job.tenant === rival.tenant && job.priority !== rival.priority) return rival.priority - job.priority;
    const takenAt = (party: string): number => this.#takenAt.get(`${scarce.name} ${party}`) ?? 0;
    return takenAt(partyOf(job, rival)) - takenAt(partyOf(rival, job));
  }

  /** An attempt of this job ended, or was not leased after all. */
  ended(job: PlaceableJob): void {
    for (const need of this.#limiting(job)) addAttempts(this.#levels, need, -1);
    this.freed(job);
  }

  /** The job's quotas may have room again, also for the other jobs that share them: the next claim checks. */
  freed(job: PlaceableJob): void {
    for (const { key } of this.#limiting(job)) this.#freed.add(key);
  }

  /** Attempts may have been suspended, or have ended on other coordinators. */
  rescan(): void {
    for (const key of this.#levels.keys()) this.#freed.add(key);
  }

  /**
   * Call this for the first job in line that is over a quota. If it lacks only counted resources, later jobs get none of them until the
   * next claim, because jobs that need less would otherwise take each unit that becomes free.
   */
  keepFor(job: PlaceableJob): void {
    const lacking = this.#exhausted(job).map((need) => ({ ...need, limit: 0, used: 0, ...this.#levels.get(need.key) }));
    if (lacking.some(({ kind, amount, limit }) => kind !== 'resource' || amount > limit)) return;
    for (const { key, limit, used } of lacking) this.#levels.set(key, { limit, used: Math.max(limit, used) });
  }

  /** Whether a quota limits the job, as far as the last claims have seen. */
  hasQuota(job: PlaceableJob): boolean {
    return this.#limiting(job).length > 0;
  }

  /** Whether one more attempt of this job would exceed a quota. */
  isOverQuota(job: PlaceableJob): boolean {
    return this.#exhausted(job).length > 0;
  }

  /** Whether a quota would still hold the job back if attempts of its tenant were suspended or released. */
  isOverQuotaDespiteSuspensions(job: PlaceableJob, freesOwnCores = false): boolean {
    return this.#exhausted(job).some(({ kind }) => kind !== 'running' && kind !== 'gpus' && !(kind === 'cores' && freesOwnCores));
  }

  /** Whether the attempts of `holder` count towards every quota that holds the job back, and those quotas are large enough for it. */
  isHeldBy(job: PlaceableJob, holder: PlaceableJob): boolean {
    const held = this.#needsOf(holder).map(({ key }) => key);
    return this.#exhausted(job).every(({ key, amount }) => held.includes(key) && amount <= (this.#levels.get(key)?.limit ?? 0));
  }

  /** Whether the quotas may allow a claim for this job. */
  mayAllowClaim(job: PlaceableJob): boolean {
    return this.#exhausted(job).every(({ key }) => this.#freed.has(key));
  }

  #exhausted(job: PlaceableJob): QuotaNeed[] {
    return this.#limiting(job).filter((need) => attemptsLeft(this.#levels, need) === 0);
  }

  #limiting(job: PlaceableJob): QuotaNeed[] {
    return this.#levels.size === 0 ? [] : this.#needsOf(job).filter(({ key }) => this.#levels.has(key));
  }

  #needsOf(job: PlaceableJob): readonly QuotaNeed[] {
    const { demand, tenant, person } = job;
    if (!this.#needs.has(job))
      this.#needs.set(
        job,
        quotaNeeds({ ...demand, ...(demand.isBuild && { cores: 0 }), tenant, person, servesModel: demand.policy.servesModel }),
      );
    return this.#needs.get(job) ?? [];
  }
}
