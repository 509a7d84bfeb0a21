import { type Paced, sharedResult } from '#agent/bulk/paced.ts';

/**
 * What every cache of the agent does with its entries: it pins those in use, loads each once, and checks it before each further use.
 *
 *   absent ──load──▶ loading ──▶ loaded ──damaged──▶ loading
 *   any state ──remove──▶ removing ──▶ absent
 */
export class CacheIndex<Value extends object> {
  readonly #isIntact: (value: Value) => boolean | Promise<boolean>;
  readonly #pins = new Map<string, number>();
  /** The last load or removal of each key. A removal gives null. */
  readonly #latest = new Map<string, Promise<Value | null>>();

  constructor(isIntact: (value: Value) => boolean | Promise<boolean>) {
    this.#isIntact = isIntact;
  }

  /** The cache must not evict the entry until the result is disposed. */
  pin(key: string): Disposable {
    const add = (count: number): void => {
      const pins = (this.#pins.get(key) ?? 0) + count;
      if (pins === 0) this.#pins.delete(key);
      else this.#pins.set(key, pins);
    };
    add(1);
    return { [Symbol.dispose]: () => add(-1) };
  }

  isPinned(key: string): boolean {
    return this.#pins.has(key);
  }

  /**
   * The intact value of a key. Concurrent callers share one call of `make`. If that fails, as when its caller is stopped, the next one
   * makes its own.
   *
   * @throws the signal's reason, or what `make` throws
   */
  async load(key: string, { pace, signal }: Paced, make: (isDamaged: boolean) => Promise<Value>): Promise<Value> {
    using _pin = this.pin(key);
    // The shared load may otherwise wait for the machine's user, although this caller need not.
    using _need = pace?.bulk.need(pace, key);
    let isDamaged = false;
    for (let latest; (latest = this.#latest.get(key)) !== undefined;) {
      const value = await sharedResult(latest, signal);
      if (value !== null && (await this.#isIntact(value))) return value;
      signal.throwIfAborted();
      isDamaged = value !== null;
      this.#forget(key, latest);
    }
    const loading = make(isDamaged);
    this.#latest.set(key, loading);
    loading.catch(() => this.#forget(key, loading));
    return await loading;
  }

  /** Forgets an entry unless it is pinned. A load that begins meanwhile waits until `deleteFiles` has settled. */
  async remove(key: string, deleteFiles: () => Promise<unknown>): Promise<boolean> {
    if (this.isPinned(key)) return false;
    const removing = Promise.allSettled([this.#latest.get(key)])
      .then(deleteFiles)
      .then(() => null);
    this.#latest.set(key, removing);
    await removing.finally(() => this.#forget(key, removing));
    return true;
  }

  #forget(key: string, latest: Promise<unknown>): void {
    if (this.#latest.get(key) === latest) this.#latest.delete(key);
  }
}
