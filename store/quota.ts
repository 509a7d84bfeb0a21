import type { TenantPolicy } from './tenant-policy.ts';

/**
 * Quotas of tenants, counted where the leases are written: in the claim's own transaction, which holds the tenant's row. So all coordinators
 * together stay within them. What counts is attempts that are leased, of jobs that are open; lost work is replaced at once.
 */

/** What a tenant may have beyond what runs of it now. Infinity: as much as there is room for. */
export interface QuotaRoom {
  readonly attempts: number;
  readonly gpus: number;
}

/** Whether it has room for one more attempt that takes so many GPUs. */
export function hasRoomFor({ attempts, gpus }: QuotaRoom, wanted: number): boolean {
  return attempts >= 1 && (wanted === 0 || gpus >= wanted);
}

export function lessOne({ attempts, gpus }: QuotaRoom, taken: number): QuotaRoom {
  return { attempts: attempts - 1, gpus: gpus - taken };
}

/** An open job of a tenant that has a quota. */
export interface LimitedJob {
  readonly id: string;
  readonly tenant: string;
  /** That one attempt takes; 0 also where the tenant's are not limited. */
  readonly gpus: number;
  readonly leased: number;
}

export type Quota = Pick<TenantPolicy, 'maxRunning' | 'maxGpus'>;

/** The quotas that matter to one claim. */
export class Quotas {
  readonly #rooms = new Map<string, QuotaRoom>();
  readonly #jobs: ReadonlyMap<string, LimitedJob>;

  /** `quotas` by tenant, and all open jobs of those. */
  constructor(quotas: ReadonlyMap<string, Quota>, jobs: readonly LimitedJob[]) {
    this.#jobs = new Map(jobs.map((job) => [job.id, job]));
    const running = Map.groupBy(jobs, ({ tenant }) => tenant);
    for (const [tenant, { maxRunning, maxGpus }] of quotas) {
      const leased = running.get(tenant) ?? [];
      this.#rooms.set(tenant, {
        attempts: (maxRunning ?? Number.POSITIVE_INFINITY) - leased.reduce((sum, job) => sum + job.leased, 0),
        gpus: (maxGpus ?? Number.POSITIVE_INFINITY) - leased.reduce((sum, job) => sum + job.leased * job.gpus, 0),
      });
    }
  }

  /** By tenant, as it is now. Who is not here has no quota. */
  get rooms(): ReadonlyMap<string, QuotaRoom> {
    return new Map(this.#rooms);
  }

  /** Counts one more attempt of this job. False, and nothing is counted, when it would be more than its tenant may have. */
  take(id: string): boolean {
    const job = this.#jobs.get(id);
    const room = job && this.#rooms.get(job.tenant);
    if (job === undefined || room === undefined) return true;
    if (!hasRoomFor(room, job.gpus)) return false;
    this.#rooms.set(job.tenant, lessOne(room, job.gpus));
    return true;
  }
}

export const NO_QUOTAS = new Quotas(new Map(), []);
