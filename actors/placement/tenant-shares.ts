import { allowsAttempt, minusAttempt, type RemainingQuota } from '#store/rules/quota.ts';

import { addUsage, dominantShare, noUsage, type Usage } from './fair-share.ts';
import type { OpenJob } from './job-order.ts';
import type { Claim } from './fleet-node.ts';

/**
 * Each tenant's usage and weight on this coordinator. Quotas apply across coordinators, so the store counts them (store/rules/quota.ts); this
 * class knows the remaining quota from the last claim, minus what was placed since.
 */
export class TenantShares {
  readonly #usage = new Map<string, Usage>();
  readonly #weights = new Map<string, number>();
  readonly #rooms = new Map<string, RemainingQuota>();
  /** Tenants whose remaining quota may have grown since the last claim. */
  readonly #freed = new Set<string>();
  readonly #servedAt = new Map<string, number>();
  #served = 0;

  setWeight(tenant: string, weight: number): void {
    this.#weights.set(tenant, weight);
  }

  usageOf(tenant: string): Usage {
    let usage = this.#usage.get(tenant);
    if (usage === undefined) this.#usage.set(tenant, (usage = noUsage()));
    return usage;
  }

  /** Counts an attempt of this job as started (1) or ended (-1). The job's reservation may change in between, so the claim's counts. */
  add({ tenant, demand }: OpenJob, times: 1 | -1, claim: Claim): void {
    addUsage(this.usageOf(tenant), demand, times, claim.memoryMiB);
    if (times === 1) this.#servedAt.set(tenant, (this.#served += 1));
  }

  /** Smaller for a tenant whose last attempt started earlier. Tenants with equal shares take turns in this order. */
  servedAt(tenant: string): number {
    return this.#servedAt.get(tenant) ?? 0;
  }

  /** The tenant's weighted dominant share. The tenant with the smallest is served next. */
  shareOf(tenant: string, usage: Usage, total: Usage): number {
    return dominantShare(usage, total) / (this.#weights.get(tenant) ?? 1);
  }

  /** Records the remaining quota that a claim read; undefined if the tenant has no quota. */
  setRoom(tenant: string, room: RemainingQuota | undefined): void {
    this.#freed.delete(tenant);
    if (room === undefined) this.#rooms.delete(tenant);
    else this.#rooms.set(tenant, room);
  }

  /** One more attempt of this job was placed. */
  take({ tenant, demand }: OpenJob): void {
    const room = this.#rooms.get(tenant);
    if (room !== undefined) this.#rooms.set(tenant, minusAttempt(room, demand.gpus));
  }

  /** An attempt of this job ended, or was not leased after all. */
  ended({ tenant, demand }: OpenJob): void {
    const room = this.#rooms.get(tenant);
    if (room !== undefined) this.#rooms.set(tenant, { attempts: room.attempts + 1, gpus: room.gpus + demand.gpus });
    this.freed(tenant);
  }

  /** The tenant may be below its limit again: the next claim checks. */
  freed(tenant: string): void {
    this.#freed.add(tenant);
  }

  /** Attempts may have ended on other coordinators. */
  rescan(): void {
    for (const tenant of this.#rooms.keys()) this.#freed.add(tenant);
  }

  /** As far as the last claim of one of its jobs has seen. */
  hasQuota({ tenant }: OpenJob): boolean {
    return this.#rooms.has(tenant);
  }

  /** Whether one more attempt of this job would exceed its tenant's last known quota. */
  isOverQuota({ tenant, demand }: OpenJob): boolean {
    const room = this.#rooms.get(tenant);
    return room !== undefined && !allowsAttempt(room, demand.gpus);
  }

  /** Whether the tenant's quota may allow a claim for this job. */
  isWorthAsking(job: OpenJob): boolean {
    return this.#freed.has(job.tenant) || !this.isOverQuota(job);
  }
}
