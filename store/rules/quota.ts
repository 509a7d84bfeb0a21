import type { TenantPolicy } from '../tenant-policy.ts';

/**
 * Tenant quotas are counted inside the claim's transaction, which locks the tenant's row, so they hold across coordinators. Only leased
 * attempts of open jobs count, so lost work can be replaced at once.
 */

/** The unused part of a tenant's quota. Infinity means no limit. */
export interface RemainingQuota {
  readonly attempts: number;
  readonly gpus: number;
}

/** Whether the quota allows one more attempt that needs `wanted` GPUs. */
export function allowsAttempt({ attempts, gpus }: RemainingQuota, wanted: number): boolean {
  return attempts >= 1 && (wanted === 0 || gpus >= wanted);
}

export function minusAttempt({ attempts, gpus }: RemainingQuota, taken: number): RemainingQuota {
  return { attempts: attempts - 1, gpus: gpus - taken };
}

/** An open job of a tenant that has a quota. */
export interface LimitedJob {
  readonly id: string;
  readonly tenant: string;
  /** The GPUs per attempt; 0 if the tenant has no GPU limit. */
  readonly gpus: number;
  readonly leased: number;
}

export type Quota = Pick<TenantPolicy, 'maxRunning' | 'maxGpus'>;

/** The quotas that matter to one claim. */
export class Quotas {
  readonly #remaining = new Map<string, RemainingQuota>();
  readonly #jobs: ReadonlyMap<string, LimitedJob>;

  /** `quotas` is keyed by tenant. `jobs` are all open jobs of those tenants. */
  constructor(quotas: ReadonlyMap<string, Quota>, jobs: readonly LimitedJob[]) {
    this.#jobs = new Map(jobs.map((job) => [job.id, job]));
    const running = Map.groupBy(jobs, ({ tenant }) => tenant);
    for (const [tenant, { maxRunning, maxGpus }] of quotas) {
      const leased = running.get(tenant) ?? [];
      this.#remaining.set(tenant, {
        attempts: (maxRunning ?? Number.POSITIVE_INFINITY) - leased.reduce((sum, job) => sum + job.leased, 0),
        gpus: (maxGpus ?? Number.POSITIVE_INFINITY) - leased.reduce((sum, job) => sum + job.leased * job.gpus, 0),
      });
    }
  }

  /** A snapshot by tenant. A tenant without an entry has no quota. */
  get remaining(): ReadonlyMap<string, RemainingQuota> {
    return new Map(this.#remaining);
  }

  /** Counts one more attempt of the job. Returns false, and counts nothing, if that would exceed its tenant's quota. */
  take(id: string): boolean {
    const job = this.#jobs.get(id);
    const left = job && this.#remaining.get(job.tenant);
    if (job === undefined || left === undefined) return true;
    if (!allowsAttempt(left, job.gpus)) return false;
    this.#remaining.set(job.tenant, minusAttempt(left, job.gpus));
    return true;
  }
}

export const NO_QUOTAS = new Quotas(new Map(), []);
