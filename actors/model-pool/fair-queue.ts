/**
 * Who is served next when several keys want the same model: the key that runs least, and among equals the one that had fewest tokens so far
 * (virtual token counters, after "Fairness in Serving Large Language Models", Sheng et al., OSDI 2024). Answers are charged when they end: by
 * tokens alone a key would wait behind another one whose long answers are not counted yet. Within a key the highest priority first, and then
 * first come, first served. A key that comes back after a pause starts next to those who wait: having been away earns nothing.
 */
export class FairQueue<T> {
  readonly #waiting = new Map<string, { readonly item: T; readonly priority: number }[]>();
  readonly #served = new Map<string, number>();
  /** Whose turn came last. */
  #last: string | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Waiting items of a key. */
  waiting(key: string): number {
    return this.#waiting.get(key)?.length ?? 0;
  }

  /** Tokens that a key had. */
  served(key: string): number {
    return this.#served.get(key) ?? 0;
  }

  push(key: string, item: T, priority = 0): void {
    const line = this.#waiting.get(key);
    this.#size += 1;
    if (line !== undefined) {
      line.splice(line.findLastIndex((other) => other.priority >= priority) + 1, 0, { item, priority });
      return;
    }
    this.#lift(key);
    this.#waiting.set(key, [{ item, priority }]);
  }

  /** A request of this key is served immediately, because none is waiting. */
  pass(key: string): void {
    this.#lift(key);
    this.#last = key;
  }

  /**
   * Frees a place for this key by removing the newest request of the key with the most waiting. Undefined if no key has more than this one
   * would have.
   */
  dropFor(key: string): T | undefined {
    let longest: { item: T }[] = [];
    for (const line of this.#waiting.values()) if (line.length > longest.length) longest = line;
    if (longest.length <= this.waiting(key) + 1) return undefined;
    this.#size -= 1;
    return longest.pop()?.item;
  }

  /** All that wait, in no order. */
  get items(): T[] {
    return [...this.#waiting.values()].flatMap((line) => line.map(({ item }) => item));
  }

  /**
   * Keys that wait, the next to be served first.
   *
   * @param running how many each key runs; left out: none
   */
  keys(running: ReadonlyMap<string, number> = new Map()): string[] {
    const runs = (key: string): number => running.get(key) ?? 0;
    return [...this.#waiting.keys()].sort((a, b) => runs(a) - runs(b) || this.served(a) - this.served(b));
  }

  /** Those of a key, the next one first. */
  *line(key: string): Generator<T> {
    for (const { item } of this.#waiting.get(key) ?? []) yield item;
  }

  /** It is this one's turn. */
  take(key: string, item: T): void {
    if (this.remove((other) => other === item, [key])) this.#last = key;
  }

  /** Takes all out, those first whose turn would come first. */
  drain(): T[] {
    const all = this.keys().flatMap((key) => this.#waiting.get(key)?.map(({ item }) => item) ?? []);
    this.#waiting.clear();
    this.#size = 0;
    return all;
  }

  /** Takes an item out, wherever it waits. */
  remove(wanted: (item: T) => boolean, keys: Iterable<string> = this.#waiting.keys()): boolean {
    for (const key of keys) {
      const line = this.#waiting.get(key) ?? [];
      const at = line.findIndex(({ item }) => wanted(item));
      if (at < 0) continue;
      line.splice(at, 1);
      this.#size -= 1;
      if (line.length === 0) this.#waiting.delete(key);
      return true;
    }
    return false;
  }

  charge(key: string, tokens: number): void {
    this.#served.set(key, this.served(key) + tokens);
  }

  #lift(key: string): void {
    const waiting = Array.from(this.#waiting.keys(), (other) => this.served(other));
    const level = waiting.length > 0 ? Math.min(...waiting) : this.served(this.#last ?? key);
    // Just below them, so that its first turn is the next one.
    this.#served.set(key, Math.max(this.served(key), level - 1));
  }
}
