/**
 * Orders the requests of several API keys for one model. The key with the fewest running completions is served first, and among equals the
 * one that has used the fewest tokens (virtual token counters, from "Fairness in Serving Large Language Models", Sheng et al., OSDI 2024).
 * Tokens alone would not do, because a completion is charged only when it ends. Within a key, the order is by priority, then by arrival. A
 * key that was idle is raised to the counter of the waiting keys, so idle time earns it no advantage.
 */
export class FairQueue<T> {
  readonly #waiting = new Map<string, { readonly item: T; readonly priority: number; readonly at: number }[]>();
  readonly #served = new Map<string, number>();
  /** The key that was served last. */
  #last: string | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The number of queued items of a key. */
  waiting(key: string): number {
    return this.#waiting.get(key)?.length ?? 0;
  }

  /** The token counter of a key. */
  served(key: string): number {
    return this.#served.get(key) ?? 0;
  }

  /** @param at the time of arrival that decides the item's place */
  push(key: string, item: T, priority = 0, at = 0): void {
    const queue = this.#waiting.get(key);
    this.#size += 1;
    if (queue !== undefined) {
      const before = queue.findLastIndex((other) => (other.priority - priority || at - other.at) >= 0);
      queue.splice(before + 1, 0, { item, priority, at });
      return;
    }
    this.#raiseIdleCounter(key);
    this.#waiting.set(key, [{ item, priority, at }]);
  }

  /** A request of this key is served immediately, because none is waiting. */
  pass(key: string): void {
    this.#raiseIdleCounter(key);
    this.#last = key;
  }

  /**
   * Frees a place for this key by removing the newest request of the key with the most waiting. Undefined if no key has more than this one
   * would have.
   */
  dropFor(key: string): T | undefined {
    let longest: { item: T }[] = [];
    for (const queue of this.#waiting.values()) if (queue.length > longest.length) longest = queue;
    if (longest.length <= this.waiting(key) + 1) return undefined;
    this.#size -= 1;
    return longest.pop()?.item;
  }

  /** All queued items, in no particular order. */
  get items(): T[] {
    return [...this.#waiting.values()].flatMap((queue) => queue.map(({ item }) => item));
  }

  /**
   * The keys with queued items, in serving order.
   *
   * @param running the number of running completions per key
   */
  keys(running: ReadonlyMap<string, number> = new Map()): string[] {
    const runs = (key: string): number => running.get(key) ?? 0;
    return [...this.#waiting.keys()].sort((a, b) => runs(a) - runs(b) || this.served(a) - this.served(b));
  }

  /** The queued items of a key, in serving order. */
  *itemsOf(key: string): Generator<T> {
    for (const { item } of this.#waiting.get(key) ?? []) yield item;
  }

  /** Removes an item because it is being served. */
  take(key: string, item: T): void {
    if (this.remove((other) => other === item, [key])) this.#last = key;
  }

  /** Removes all items and returns them in serving order. */
  drain(): T[] {
    const all = this.keys().flatMap((key) => this.#waiting.get(key)?.map(({ item }) => item) ?? []);
    this.#waiting.clear();
    this.#size = 0;
    return all;
  }

  /** Removes the first matching item. Returns whether there was one. */
  remove(wanted: (item: T) => boolean, keys: Iterable<string> = this.#waiting.keys()): boolean {
    for (const key of keys) {
      const queue = this.#waiting.get(key) ?? [];
      const at = queue.findIndex(({ item }) => wanted(item));
      if (at < 0) continue;
      queue.splice(at, 1);
      this.#size -= 1;
      if (queue.length === 0) this.#waiting.delete(key);
      return true;
    }
    return false;
  }

  charge(key: string, tokens: number): void {
    this.#served.set(key, this.served(key) + tokens);
  }

  #raiseIdleCounter(key: string): void {
    const waiting = Array.from(this.#waiting.keys(), (other) => this.served(other));
    const level = waiting.length > 0 ? Math.min(...waiting) : this.served(this.#last ?? key);
    // One below the waiting keys, so that this key is served next.
    this.#served.set(key, Math.max(this.served(key), level - 1));
  }
}
