export interface Turn extends Disposable {
  /** Frees all of the turn but this size. */
  reduceTo(size: number): void;
}

/** Lets requests run together while their sizes fit a capacity. The others wait, and start in the order of their arrival. */
export class Turns {
  readonly #capacity: number;
  readonly #waiting: { readonly size: number; readonly start: () => void }[] = [];
  #used = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** A request that exceeds the capacity runs alone. @throws the reason of `signal` */
  async take(wanted: number, signal: AbortSignal): Promise<Turn> {
    signal.throwIfAborted();
    let size = Math.min(wanted, this.#capacity);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const leave = (): void => {
      this.#waiting.splice(this.#waiting.indexOf(entry), 1);
      reject(signal.reason);
      this.#advance();
    };
    const start = (): void => {
      signal.removeEventListener('abort', leave);
      resolve();
    };
    const entry = { size, start };
    signal.addEventListener('abort', leave, { once: true });
    this.#waiting.push(entry);
    this.#advance();
    await promise;
    const reduceTo = (kept: number): void => {
      const freed = Math.max(0, size - kept);
      size -= freed;
      this.#advance(freed);
    };
    return { reduceTo, [Symbol.dispose]: () => reduceTo(0) };
  }

  #advance(freed = 0): void {
    this.#used -= freed;
    for (let [next] = this.#waiting; next !== undefined && this.#used + next.size <= this.#capacity; [next] = this.#waiting) {
      this.#used += next.size;
      this.#waiting.shift();
      next.start();
    }
  }
}
