import type { AddonContext } from './addon.ts';

/** How the rows of a batch are computed; set before each batch. */
export interface RowOrder {
  /** Computes the rows of different sequences one after the other instead of together. */
  apart: boolean;
}

/** Consecutive tokens of one sequence. */
export interface BatchPart<T> {
  readonly sequence: number;
  readonly position: number;
  readonly tokens: readonly number[];
  /** The indexes in `tokens` whose logits are needed, in ascending order. */
  readonly outputs: readonly number[];
  /**
   * Reads the logits through the add-on, which keeps them until this settles. It may be called while the batch is still being computed.
   *
   * @param rows the batch's row of each output
   */
  readonly read: (rows: Uint32Array) => Promise<T>;
}

export interface BatchesOptions {
  readonly context: Pick<AddonContext, 'setThreads' | 'initBatch' | 'addToBatch' | 'decodeBatch'>;
  /** The maximum number of rows in a batch. */
  readonly size: number;
  readonly order: RowOrder;
  /** The number of CPU threads for the next batch. */
  readonly threads: () => number;
  readonly onBatch: (decoded: Promise<void>) => void;
  /** Whether libuv's pool has one thread, so that the add-on's calls run in the order in which they were made. */
  readonly isSerial: boolean;
}

interface Queued {
  readonly part: BatchPart<unknown>;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

/**
 * Runs the batches of one context, one at a time. Parts that are submitted in the same tick share a batch.
 *
 * It replaces the library's queue, locks and generators, which sample only after a round trip through this thread. The engine is idle
 * meanwhile, and JavaScript is slow there, because each batch evicts it from the CPU's caches.
 */
export class Batches {
  readonly #options: BatchesOptions;
  #queued: Queued[] = [];
  readonly #between: (() => Promise<void>)[] = [];
  #isRunning = false;

  constructor(options: BatchesOptions) {
    this.#options = options;
  }

  /** Computes the part in the next batch that has room for it, and resolves with what it read. */
  submit<T>(part: BatchPart<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#queued.push({ part, resolve, reject });
      this.#start();
    });
  }

  /** Runs work while no batch does, such as a change of the cache. The work must not wait for a batch. */
  between<T>(work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#between.push(() => work().then(resolve, reject));
      this.#start();
    });
  }

  /** Appends one token in a batch of its own. Only work that `between` runs may call this. */
  async computeNow(sequence: number, position: number, token: number): Promise<void> {
    await this.#resultsOf([{ sequence, position, tokens: [token], outputs: [], read: async () => {} }]);
  }

  #start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    void Promise.resolve().then(() => this.#run());
  }

  async #run(): Promise<void> {
    while (this.#queued.length > 0 || this.#between.length > 0) {
      for (const work of this.#between.splice(0)) await work();
      if (this.#queued.length > 0) await this.#compute(this.#nextBatch());
    }
    this.#isRunning = false;
  }

  /** llama.cpp computes the rows of sequences together if their ids are consecutive and ascending, and separately if they descend. */
  #nextBatch(): Queued[] {
    const { size, order } = this.#options;
    const batch: Queued[] = [];
    const later: Queued[] = [];
    let rows = 0;
    for (const queued of this.#queued) {
      const fits = rows === 0 || rows + queued.part.tokens.length <= size;
      (fits ? batch : later).push(queued);
      if (fits) rows += queued.part.tokens.length;
    }
    this.#queued = later;
    return batch.sort((a, b) => (order.apart ? -1 : 1) * (a.part.sequence - b.part.sequence));
  }

  /** Settles all parts in the same tick, so that their streams stay in step. */
  async #compute(batch: readonly Queued[]): Promise<void> {
    let results: PromiseSettledResult<unknown>[];
    try {
      results = await this.#resultsOf(batch.map(({ part }) => part));
    } catch (reason) {
      results = batch.map(() => ({ status: 'rejected', reason }));
    }
    for (const [index, result] of results.entries()) {
      if (result.status === 'fulfilled') batch[index]?.resolve(result.value);
      else batch[index]?.reject(result.reason);
    }
  }

  async #resultsOf(parts: readonly BatchPart<unknown>[]): Promise<PromiseSettledResult<unknown>[]> {
    const { context, threads, onBatch, isSerial } = this.#options;
    context.setThreads(threads());
    context.initBatch(parts.reduce((sum, { tokens }) => sum + tokens.length, 0));
    const readers = parts.map(({ sequence, position, tokens, outputs, read }) => {
      const rows = context.addToBatch(sequence, position, new Uint32Array(tokens), new Uint32Array(outputs));
      return () => read(rows);
    });
    const decoded = context.decodeBatch();
    onBatch(decoded);
    const readAll = (): Promise<PromiseSettledResult<unknown>[]> => Promise.allSettled(readers.map((read) => read()));
    if (isSerial) {
      // The reads queue up behind the batch. If it fails, they find no logits or old ones, and are discarded.
      const reading = readAll();
      await Promise.allSettled([decoded, reading]);
      await decoded;
      return reading;
    }
    await decoded;
    if (parts.every(({ outputs }) => (outputs.at(-1) ?? 0) === 0)) return readAll();
    // llama.cpp may have reordered the rows after each part's first. The first read restores their order (`llama_context::output_reorder`),
    // and a concurrent one would see the logits of another sequence.
    const results: PromiseSettledResult<unknown>[] = [];
    for (const read of readers) results.push(...(await Promise.allSettled([read()])));
    return results;
  }
}
