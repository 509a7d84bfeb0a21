import type { Candidate, Draw, Lease } from '#store/claims.ts';

/**
 * Jobs that yield nothing now and are excluded from rounds: `exhausted` until one of their shards needs an attempt, `stuck` (nothing fits
 * now) until capacity is freed. The sweep ends both, so that a lost message cannot block a job.
 */
export class SetAside {
  readonly #exhausted = new Set<string>();
  /** Those of the exhausted whose claim saw all. A shard of theirs that pauses after a failure is found by the sweep. */
  readonly #surelyExhausted = new Set<string>();
  readonly #stuck = new Set<string>();
  /**
   * False: the last round found nothing of some tenant and has not looked at all of its jobs. The stuck stay then until one is through:
   * the next round would begin with the same jobs again, and never get to those behind them.
   */
  isThrough = true;
  /**
   * Nothing is hidden from the claim of this round. A claim passes by shards whose votes are being recorded, by those that none of the machines
   * with a free slot may run, and by those that another coordinator holds.
   */
  seesAll = false;

  has(job: string): boolean {
    return this.#exhausted.has(job) || this.#stuck.has(job);
  }

  isExhausted(job: string): boolean {
    return this.#exhausted.has(job);
  }

  stick(job: string): void {
    this.#stuck.add(job);
  }

  /** It may yield something again. */
  takeUp(job: string): void {
    this.#exhausted.delete(job);
    this.#surelyExhausted.delete(job);
    this.#stuck.delete(job);
  }

  /** A vote of it is on record. That makes no shard want more (its job would say so), but a claim may have passed by one that does. */
  voted(job: string): void {
    if (!this.#surelyExhausted.has(job)) this.takeUp(job);
  }

  /** Something may have been hidden from the claims so far: they did not ask for a machine that is new, or they were not the only ones. */
  doubt(): void {
    this.seesAll = false;
    this.#surelyExhausted.clear();
  }

  /** Jobs that fitted nowhere may fit now. */
  unstick(): void {
    if (this.isThrough) this.#stuck.clear();
  }

  /** Capacity was freed that these jobs fit into. */
  unstickWhere(fits: (job: string) => boolean): void {
    for (const job of this.#stuck) if (fits(job)) this.#stuck.delete(job);
  }

  sweep(): void {
    this.#exhausted.clear();
    this.#surelyExhausted.clear();
    this.unstick();
  }

  /**
   * After a claim: jobs with nothing left to place, or of which nothing fits. `unplaced` are those that the placement found no capacity
   * for.
   */
  settle(leases: readonly Lease[], drawn: readonly Draw[], candidates: readonly Candidate[], unplaced: ReadonlySet<string>): void {
    const wanted = new Map<string, { shards: number; attempts: number }>();
    for (const { job, wanted: n } of candidates) {
      const sum = wanted.get(job) ?? { shards: 0, attempts: 0 };
      wanted.set(job, { shards: sum.shards + 1, attempts: sum.attempts + n });
    }
    const leased = new Map<string, number>();
    for (const { job } of leases) leased.set(job, (leased.get(job) ?? 0) + 1);
    for (const { jobs, limit } of drawn) {
      let room = limit;
      for (const job of jobs) {
        const seen = wanted.get(job) ?? { shards: 0, attempts: 0 };
        const placed = leased.get(job) ?? 0;
        // All of its shards that want attempts were looked at.
        if (seen.shards < room && placed === seen.attempts) this.#exhaust(job);
        else if (placed === 0 && unplaced.has(job)) this.#stuck.add(job);
        room -= seen.shards;
        if (room <= 0) break;
      }
    }
  }

  #exhaust(job: string): void {
    this.#exhausted.add(job);
    if (this.seesAll) this.#surelyExhausted.add(job);
  }
}
