import { MIB, type ObjectRef } from '../primitives.ts';
import {
  type Append,
  MAX_APPENDED_SHARDS,
  MAX_INLINE_INPUT_BYTES,
  type NewShard,
  type ResultsPage,
  type ResultsQuery,
} from './open-jobs.ts';

/** An append is sent once it has about this much JSON. */
const APPEND_BYTES = 4 * MIB;

/** Node's Buffer, whose type this folder does not have. */
type NodeBuffer = Uint8Array & { toString(encoding: 'base64'): string };

/** How a client reaches its job: over HTTP, or inside the coordinator. Every request is idempotent. */
export interface OpenJobRoutes {
  append(append: Append): Promise<unknown>;
  results(query: ResultsQuery): Promise<ResultsPage>;
  /** Stores an input that is too large for a request. */
  store(bytes: Uint8Array): Promise<ObjectRef>;
  /** Repeats an append or a request for results through an outage. */
  repeat<T>(request: () => Promise<T>): Promise<T>;
}

/**
 * What all clients of an open job (one that accepts further shards while it runs) share: it numbers the appended shards, and returns each
 * result once. One append runs at a time.
 */
export class OpenJobClient {
  /** The number of shards that the grid has confirmed. A client that appends lost shards again sets it back. */
  shards = 0;
  readonly #routes: OpenJobRoutes;
  #cursor = '';

  constructor(routes: OpenJobRoutes) {
    this.#routes = routes;
  }

  async shardOf(input: NodeBuffer): Promise<NewShard> {
    return input.length <= MAX_INLINE_INPUT_BYTES ? { inputBase64: input.toString('base64') } : { input: await this.#routes.store(input) };
  }

  /** Uses as many requests as their limits require. */
  async append(shards: Iterable<NewShard> | AsyncIterable<NewShard>): Promise<void> {
    let batch: NewShard[] = [];
    let bytes: number = 0;
    const send = async (): Promise<void> => {
      const append = { first: this.shards, shards: batch };
      batch = [];
      bytes = 0;
      await this.#routes.repeat(() => this.#routes.append(append));
      this.shards = append.first + append.shards.length;
    };
    for await (const shard of shards) {
      bytes += JSON.stringify(shard).length;
      if (batch.push(shard) === MAX_APPENDED_SHARDS || bytes >= APPEND_BYTES) await send();
    }
    if (batch.length > 0) await send();
  }

  /** The results that no earlier call has returned. `isLost`: a failover of the database has lost confirmed shards. */
  async next(waitMs: number): Promise<ResultsPage & { readonly isLost: boolean }> {
    const { shards } = this;
    const page = await this.#routes.repeat(() => this.#routes.results({ cursor: this.#cursor, waitMs }));
    this.#cursor = page.cursor;
    return { ...page, isLost: page.shards < shards };
  }

  /** One request for the job's state, which also keeps the job from cancelling itself as idle. `next` still returns its results. */
  peek(): Promise<ResultsPage> {
    return this.#routes.results({ cursor: this.#cursor, waitMs: 0 });
  }
}
