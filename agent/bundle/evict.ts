/** What eviction needs of one of the agent's disk caches. */
export interface EvictableCache<Entry extends { readonly usedAt: number }> {
  /** The entries that may be deleted now. It is called before each eviction, because attempts start and end meanwhile. */
  idle(): readonly Entry[];
  fits(): boolean | Promise<boolean>;
  /** Called at most once for each entry, in the same tick as `idle`. */
  evict(entry: Entry): Promise<unknown>;
}

/** Evicts idle entries, least recently used first, until the cache fits its limit. Returns false if it still does not. */
export async function evictUntilFits<Entry extends { readonly usedAt: number }>(cache: EvictableCache<Entry>): Promise<boolean> {
  const tried = new Set<Entry>();
  while (!(await cache.fits())) {
    const idle = cache.idle().filter((entry) => !tried.has(entry));
    if (idle.length === 0) return false;
    const oldest = idle.reduce((a, b) => (b.usedAt < a.usedAt ? b : a));
    tried.add(oldest);
    await cache.evict(oldest);
  }
  return true;
}
