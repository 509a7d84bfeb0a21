import { personName } from '#contract/api/person.ts';
import type { Resources } from '#contract/jobs/requirements.ts';

/**
 * The limits that span jobs: a tenant's quotas, a person's cores and the grid's counted resources. A claim locks and counts them inside its
 * transaction, so they hold across coordinators (decision 0091 says which attempts count).
 */

/** `storage` allows no attempt, and exists only while the tenant's storage is full. */
type QuotaKind = 'storage' | 'running' | 'gpus' | 'cores' | 'resource';

/** What one attempt takes from a quota, if that quota exists. */
export interface QuotaNeed {
  readonly kind: QuotaKind;
  /** The tenant, person or resource. */
  readonly name: string;
  readonly key: string;
  readonly amount: number;
}

export interface QuotaLevel {
  readonly limit: number;
  /** The use can exceed the limit after attempts have resumed or the limit was lowered. */
  readonly used: number;
}

/** By `QuotaNeed.key`. A need without an entry is not limited. */
export type QuotaLevels = ReadonlyMap<string, QuotaLevel>;

/** The submitter of a job, and the demand of one attempt. */
interface QuotaUser extends Pick<Resources, 'uses'> {
  readonly tenant: string;
  readonly person: string;
  /** 0 for an environment build, which is exempt from the person's limit because colleagues may wait for the same one. */
  readonly cores: number;
  readonly gpus: number;
  /** A model server and its build do not count as running attempts of their tenant, whose shards may wait for them. */
  readonly servesModel: boolean;
}

/** An attempt that ends without a result keeps its counted resources until its agent confirms the end, but at most this long. */
export const STOPPING_MS = 120_000;
export const STOPPED_STATES = ['released', 'failed', 'expired'] as const;

/** A job, and its attempts by state. `running` includes those that are queued on a device. */
export interface LimitedJob extends QuotaUser {
  readonly id: string;
  readonly running: number;
  readonly suspended: number;
  readonly suspect: number;
  /** See `STOPPING_MS`. */
  readonly stopping: number;
}

export interface TenantLimits {
  readonly name: string;
  readonly isFull: boolean;
  readonly maxRunning: number | null;
  readonly maxGpus: number | null;
  readonly maxCores: readonly (readonly [person: string, cores: number])[];
}

/** Sums of fractional cores are inexact. */
const TOLERANCE = 1e-6;

const keyOf = (kind: QuotaKind, ...names: string[]): string => [kind, ...names].join(' ');

export function quotaNeeds({ tenant, person, cores, gpus, uses = {}, servesModel }: QuotaUser): QuotaNeed[] {
  const need = (kind: QuotaKind, name: string, amount: number, key = keyOf(kind, name)): QuotaNeed => ({ kind, name, key, amount });
  return [
    need('storage', tenant, 1),
    ...Object.entries(uses).map(([name, amount]) => need('resource', name, amount)),
    ...(cores > 0 ? [need('cores', person, cores, keyOf('cores', tenant, personName(person)))] : []),
    ...(gpus > 0 ? [need('gpus', tenant, gpus)] : []),
    ...(servesModel ? [] : [need('running', tenant, 1)]),
  ];
}

/** A suspended attempt keeps its GPUs and licences. One that may still run on a silent device counts only for licences. */
export function countedAttempts({ running, suspended, suspect, stopping }: LimitedJob, kind: QuotaKind): number {
  if (kind === 'resource') return running + suspended + suspect + stopping;
  return kind === 'gpus' ? running + suspended : running;
}

/** How many more attempts the need's quota allows. */
export function attemptsLeft(levels: QuotaLevels, { key, amount }: QuotaNeed): number {
  const level = levels.get(key);
  return level === undefined ? Infinity : Math.max(0, Math.floor((level.limit - level.used) / amount + TOLERANCE));
}

export function addAttempts(levels: Map<string, QuotaLevel>, { key, amount }: QuotaNeed, attempts: number): void {
  const level = levels.get(key);
  if (level !== undefined) levels.set(key, { limit: level.limit, used: level.used + attempts * amount });
}

/** The quotas of some jobs at one moment. */
export class Quotas {
  readonly #levels = new Map<string, QuotaLevel>();
  readonly #needs = new Map<string, readonly QuotaNeed[]>();

  /** `jobs` must include all that hold a part of these limits. A resource that they use and `resources` lacks has the count 0. */
  constructor(tenants: readonly TenantLimits[], resources: ReadonlyMap<string, number>, jobs: readonly LimitedJob[]) {
    for (const { name, isFull, maxRunning, maxGpus, maxCores } of tenants) {
      this.#limit(keyOf('storage', name), isFull ? 0 : null);
      this.#limit(keyOf('running', name), maxRunning);
      this.#limit(keyOf('gpus', name), maxGpus);
      for (const [person, cores] of maxCores) this.#limit(keyOf('cores', name, person), cores);
    }
    for (const name of jobs.flatMap(({ uses = {} }) => Object.keys(uses))) this.#limit(keyOf('resource', name), resources.get(name) ?? 0);
    for (const job of jobs) {
      const needs = quotaNeeds(job);
      this.#needs.set(job.id, needs);
      for (const need of needs) addAttempts(this.#levels, need, countedAttempts(job, need.kind));
    }
  }

  /** A snapshot. */
  get levels(): QuotaLevels {
    return new Map(this.#levels);
  }

  /** How many more attempts the job may start. */
  allowed(job: string): number {
    return Math.min(...(this.#needs.get(job) ?? []).map((need) => attemptsLeft(this.#levels, need)));
  }

  /** The quotas that allow the job no further attempt. */
  exhausted(job: string): (QuotaNeed & QuotaLevel)[] {
    return (this.#needs.get(job) ?? []).flatMap((need) => {
      const level = this.#levels.get(need.key);
      return level !== undefined && attemptsLeft(this.#levels, need) === 0 ? { ...need, ...level } : [];
    });
  }

  /** Counts more attempts of the job. Returns false, and counts nothing, if they would exceed a quota. */
  take(job: string, attempts = 1): boolean {
    if (this.allowed(job) < attempts) return false;
    for (const need of this.#needs.get(job) ?? []) addAttempts(this.#levels, need, attempts);
    return true;
  }

  #limit(key: string, limit: number | null): void {
    if (limit !== null) this.#levels.set(key, { limit, used: 0 });
  }
}

export const NO_QUOTAS = new Quotas([], new Map(), []);
