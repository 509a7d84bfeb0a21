import { addUsage, dominantShare, noUsage, type Usage } from './fair-share.ts';
import type { OpenJob } from './job-order.ts';
import type { Claim } from './fleet-node.ts';

/** Each tenant's usage and weight on this coordinator. */
export class TenantShares {
  readonly #usage = new Map<string, Usage>();
  readonly #weights = new Map<string, number>();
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
}
