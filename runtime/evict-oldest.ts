/** Bounds a Map or Set after an insertion: evicts its oldest key if it has more than `max`. `evict` must delete the key. */
export function evictOldest<K>(cache: Map<K, unknown> | Set<K>, max: number, evict = (key: K): unknown => cache.delete(key)): void {
  if (cache.size > max) evict(cache.keys().next().value as K);
}
