import { allowsAttempt, minusAttempt, type RemainingQuota } from '#store/rules/quota.ts';

import type { OpenJob } from './job-order.ts';

/**
 * The remaining quotas as the last claim read them, minus what was placed since. Quotas apply across coordinators, so the store counts them
 * (store/rules/quota.ts).
 */
export class KnownQuotas {
  readonly #rooms = new Map<string, RemainingQuota>();
  /** Tenants whose remaining quota may have grown since the last claim. */
  readonly #freed = new Set<string>();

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

  /** Whether a quota would still hold the job back if attempts of its tenant were suspended. */
  isBeyondSuspension({ tenant, demand }: OpenJob): boolean {
    const room = this.#rooms.get(tenant);
    return room !== undefined && !allowsAttempt({ ...room, attempts: 1 }, demand.gpus);
  }

  /** Whether the tenant's quota may allow a claim for this job. */
  isWorthAsking(job: OpenJob): boolean {
    return this.#freed.has(job.tenant) || !this.isOverQuota(job);
  }
}
