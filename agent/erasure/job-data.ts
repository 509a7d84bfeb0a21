import type { CacheEntry, SharedCache } from '#agent/bundle/caches.ts';
import { removeLeftSandboxFolders } from '#agent/sandbox/sandbox-folders.ts';
import { type DataScope, distinctScopes, type EraseOrder, scopeText } from '#contract/agent/erasure-link.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';
import { isOutOfSpace } from '#runtime/os/disk-space.ts';

import { ENVIRONMENT, type Holding, Holdings, UNKNOWN_TERMS } from './holdings.ts';

/** The part of the link's journal that erasure needs. */
interface StoredVotes {
  jobs(): string[];
  pending(): readonly { readonly job: string }[];
  erase(jobs: ReadonlySet<string>): Promise<void>;
}

export interface JobDataOptions {
  /** For the records of the holdings. */
  readonly folder: string;
  /** Wall clock, ms. */
  readonly now: () => number;
  readonly caches: Readonly<Record<'builds' | 'bundles' | 'modules' | 'environments', Pick<SharedCache, 'entries'>>>;
  readonly journal: StoredVotes;
  /** Ends the idle sandboxes, which have files of their jobs. */
  readonly closeIdle: () => Promise<void>;
}

type NamedEntry = Required<CacheEntry>;

/** A cache that cannot make its folder has no entries. */
function noneIfFull(error: unknown): CacheEntry[] {
  if (isOutOfSpace(error)) return [];
  throw error;
}

/** Whether one of the orders is about this job or scope. */
export function erasureMatcher(orders: readonly EraseOrder[]): (job: string, scope: DataScope) => boolean {
  const names = new Set(orders.map((order) => ('job' in order ? order.job : scopeText(order.scope))));
  return (job, scope) => names.has(job) || names.has(scopeText(scope));
}

/** The tenants whose prompts these orders are about. Their pools are ignored, because a stored holding may not name them. */
export function tenantsOf(orders: readonly EraseOrder[]): string[] {
  return orders.flatMap((order) => ('scope' in order ? [order.scope.tenant] : []));
}

/**
 * The data of jobs on this machine's disk. An order of the grid and the end of the cache time both select holdings, and then remove their
 * cache entries and their votes.
 */
export class JobData {
  readonly holdings: Holdings;
  readonly #options: JobDataOptions;
  /** Removals run one at a time. */
  readonly #serially = oneAtATime();

  private constructor(options: JobDataOptions) {
    this.#options = options;
    this.holdings = new Holdings(options.folder, options.now);
  }

  /** What an agent up to data format 2 or a crash has left without a holding gets one whose tenant is unknown. */
  static async open(options: JobDataOptions): Promise<JobData> {
    const data = new JobData(options);
    const { holdings } = data;
    await holdings.open();
    const held = new Set(holdings.all().flatMap(({ id, entries }) => [id, ...entries]));
    for (const job of options.journal.jobs())
      if (!held.has(job)) holdings.add(job, { kind: 'job', terms: UNKNOWN_TERMS, usedAt: options.now(), entries: [] });
    for (const { name, usedAt } of await data.#entries())
      if (!held.has(name)) holdings.add(name, { kind: 'unknown', terms: UNKNOWN_TERMS, usedAt, entries: [name] });
    return data;
  }

  scopes(): DataScope[] {
    return distinctScopes(this.holdings.all().flatMap(({ terms, home }) => [terms.scope, ...(home?.scopes ?? [])]));
  }

  /** Returns the definitions of the model servers whose home folders these orders are about. Their attempts must stop before `erase`. */
  retireHomes(orders: readonly EraseOrder[]): Set<string> {
    const retired = this.#holdingsSelectedBy(orders).filter((holding) => this.holdings.retireHome(holding));
    return new Set(retired.flatMap(({ home }) => home?.sha256 ?? []));
  }

  /** The jobs that these orders are about. */
  jobsOf(orders: readonly EraseOrder[]): Set<string> {
    const named = orders.flatMap((order) => ('job' in order ? [order.job] : []));
    return new Set([...named, ...this.#holdingsSelectedBy(orders).flatMap(({ id, kind }) => (kind === 'job' ? [id] : []))]);
  }

  /**
   * Call it when the attempts of these orders were told to stop. A cache entry stays only if an attempt of other work has it in use,
   * because it is the data of that work too. An environment is slow to download, so it stays until the last job that holds it is erased or
   * expires. It may be called again after it has rejected.
   */
  erase(orders: readonly EraseOrder[]): Promise<void> {
    const chosen = this.#holdingsSelectedBy(orders);
    const jobs = this.jobsOf(orders);
    const ended = Promise.all(chosen.flatMap(({ uses }) => [...uses]));
    return this.#serially(async () => {
      await ended;
      if (chosen.length > 0) await this.#options.closeIdle();
      const erased = new Set(chosen);
      await this.#remove(chosen, jobs, (one, name) => one.uses.size > 0 || (name.startsWith(ENVIRONMENT) && !erased.has(one)));
      await removeLeftSandboxFolders();
    });
  }

  /** Removes the data whose cache time is over, and saves the times of the other holdings. */
  expire(): Promise<void> {
    return this.#serially(async () => {
      const { now, journal } = this.#options;
      const stored = await this.holdings.forgetEvicted(async () => new Set((await this.#entries()).map(({ name }) => name)));
      const inUse = new Set(this.holdings.all().flatMap(({ uses, entries }) => (uses.size > 0 ? entries : [])));
      const jobsWithVotes = new Set(journal.pending().map(({ job }) => job));
      const isExpired = ({ id, kind, terms, usedAt, entries }: Holding): boolean => {
        // An environment that is in use is not listed.
        if (kind === 'unknown' && !entries.some((name) => inUse.has(name)) && !entries.some((name) => stored.has(name))) return true;
        // The clock may have been set back.
        return !jobsWithVotes.has(id) && Math.abs(now() - usedAt) >= terms.cacheSeconds * 1_000;
      };
      const expired = new Set(this.holdings.all().filter((holding) => holding.uses.size === 0 && isExpired(holding)));
      const jobs = new Set([...expired].flatMap(({ id, kind }) => (kind === 'job' ? [id] : [])));
      await this.holdings.save();
      if (expired.size > 0)
        await this.#remove([...expired], jobs, (holding) => holding.uses.size > 0 || (holding.kind !== 'unknown' && !expired.has(holding)));
    });
  }

  /** Resolves when nothing is being written or removed. Never rejects. */
  async close(): Promise<void> {
    await this.#serially(() => this.holdings.save());
  }

  #holdingsSelectedBy(orders: readonly EraseOrder[]): Holding[] {
    const concerns = erasureMatcher(orders);
    const tenants = new Set(tenantsOf(orders));
    const hasPrompts = ({ home }: Holding): boolean => home?.scopes.some(({ tenant }) => tenants.has(tenant)) === true;
    return this.holdings
      .all()
      .filter((one) => one.kind === 'unknown' || concerns(one.home?.job ?? one.id, one.terms.scope) || hasPrompts(one));
  }

  /** @param keeps whether a holding keeps this cache entry, even if a chosen one has it too */
  async #remove(chosen: readonly Holding[], jobs: ReadonlySet<string>, keeps: (holding: Holding, name: string) => boolean): Promise<void> {
    const lastUses = chosen.map(({ usedAt }) => usedAt);
    const names = new Set(chosen.flatMap(({ entries }) => entries));
    const mustEvict = ({ name }: NamedEntry): boolean =>
      names.has(name) && !this.holdings.all().some((one) => keeps(one, name) && one.entries.includes(name));
    // The caches go first, because replacing the journal needs free space.
    for (const entry of await this.#entries()) if (mustEvict(entry)) await entry.evict();
    await this.#options.journal.erase(jobs);
    for (const { failedCleanUps } of chosen)
      for (const cleanUp of failedCleanUps) await cleanUp().then(() => failedCleanUps.delete(cleanUp));
    if ((await this.#entries()).some(mustEvict)) throw Object.assign(new Error('a cache entry could not be removed'), { code: 'EBUSY' });
    for (const [at, holding] of chosen.entries())
      if (holding.uses.size === 0 && holding.usedAt === lastUses[at]) await this.holdings.remove(holding);
  }

  async #entries(): Promise<NamedEntry[]> {
    const lists = Object.entries(this.#options.caches).map(async ([cache, one]) =>
      (await one.entries().catch(noneIfFull)).map((entry) => ({ ...entry, name: `${cache}/${entry.name ?? ''}` })),
    );
    return (await Promise.all(lists)).flat();
  }
}
