import { sizeText } from '#contract/data/size-text.ts';
import { MIB } from '#contract/primitives.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';
import type { Disk } from '#runtime/os/disk-space.ts';

import { NoRoomError, reserveOf } from './disk-room.ts';
import { evictUntilFits } from './evict.ts';

/** The caches, by the folder that each has in the agent's state folder. */
export const CACHE_FOLDERS = {
  builds: 'bundles/builds',
  bundles: 'bundles',
  environments: 'environments',
  models: 'models',
  modules: 'cache',
} as const;
export type CacheName = keyof typeof CACHE_FOLDERS;

export interface CacheEntry {
  /** Stable across restarts of the agent. Absent for a model, which is no job's data. */
  readonly name?: string;
  /** Wall clock, ms. */
  readonly usedAt: number;
  /** Does nothing if the entry is in use. */
  evict(): Promise<unknown>;
}

/** What one cache offers to the limit that all share. */
export interface SharedCache {
  /** Includes the downloads in progress. */
  bytes(): Promise<number>;
  entries(): Promise<readonly CacheEntry[]>;
}

/**
 * A cache calls this before it stores `bytes` more, while it holds no lock that its eviction needs. It then counts them in its own size.
 *
 * @throws NoRoomError
 */
export type Admit = (bytes: number) => Promise<void>;

export interface CachesOptions {
  readonly readDisk: () => Promise<Disk>;
  /** Wall clock, ms. */
  readonly now: () => number;
  /** Whether the agent has attempts. */
  readonly isBusy: () => boolean;
}

/** The caches of a very small disk shrink well before the agent reports it as full. */
const MIN_FREE_BYTES = 64 * MIB;
/** A running job needs its files again for its next shard, so a disk that stays nearly full does not evict them between two shards. */
const RECENT_MS = 120_000;

/** Keeps all caches together within the machine's disk limit, and shrinks them when the disk gets full. Each also has a size of its own. */
export class Caches {
  limitBytes = Infinity;
  /** The files of running shards, which count towards the limit. */
  workBytes = 0;
  /** The engines for GPUs and images count too, and are never evicted. */
  engineBytes = 0;
  readonly #options: CachesOptions;
  readonly #caches = new Map<CacheName, SharedCache>();
  /** Evictions run one at a time. */
  readonly #serially = oneAtATime();

  constructor(options: CachesOptions) {
    this.#options = options;
  }

  add<Cache extends SharedCache>(name: CacheName, cache: Cache): Cache {
    this.#caches.set(name, cache);
    return cache;
  }

  async usage(): Promise<Record<CacheName, number>> {
    const usage = { builds: 0, bundles: 0, environments: 0, models: 0, modules: 0 };
    for (const [name, cache] of this.#caches) usage[name] = await cache.bytes();
    return usage;
  }

  async bytes(): Promise<number> {
    return Object.values(await this.usage()).reduce((sum, bytes) => sum + bytes, 0);
  }

  readonly admit: Admit = async (bytes) => {
    if (bytes <= this.limitBytes && (await this.shrink(bytes))) return;
    const [needed, limit] = [bytes, this.limitBytes].map(sizeText);
    const rest = bytes > this.limitBytes ? '' : ', of which running work uses the rest';
    throw new NoRoomError(`${needed} do not fit: the machine's user or its pool limits the disk space to ${limit}${rest}`);
  };

  /** Evicts until `bytes` more fit the limit and the disk. Returns false if the entries in use leave too little of the limit. */
  async shrink(bytes = 0): Promise<boolean> {
    const { readDisk, now, isBusy } = this.#options;
    const fits = await this.#evict(
      async () => this.limitBytes === Infinity || (await this.bytes()) + this.workBytes + this.engineBytes + bytes <= this.limitBytes,
    );
    const leavesRoom = async (): Promise<boolean> => {
      const disk = await readDisk().catch(() => null);
      return disk === null || disk.free - bytes >= Math.max(MIN_FREE_BYTES, reserveOf(disk));
    };
    await this.#evict(leavesRoom, ({ usedAt }) => !isBusy() || Math.abs(now() - usedAt) >= RECENT_MS);
    return fits;
  }

  /** Evicts everything that is not in use. */
  async empty(): Promise<void> {
    await this.#evict(() => Promise.resolve(false));
  }

  async #evict(fits: () => Promise<boolean>, mayEvict: (entry: CacheEntry) => boolean = () => true): Promise<boolean> {
    if (await fits()) return true;
    return this.#serially(async () => {
      const entries = (await Promise.all(Array.from(this.#caches.values(), (cache) => cache.entries()))).flat();
      return evictUntilFits({ idle: () => entries.filter(mayEvict), fits, evict: (entry) => entry.evict() });
    });
  }
}
