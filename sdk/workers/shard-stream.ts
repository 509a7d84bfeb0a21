import { buffer } from 'node:stream/consumers';

import { type FinishedShard, MAX_INLINE_INPUT_BYTES, type NewShard, type ResultsPage } from '#contract/api/open-jobs.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { follow, retrying } from '../client/follow.ts';
import { bytesOf, type GridClient } from '../client/grid-client.ts';
import { outputBytes } from '../client/results/shard-output.ts';
import { waitingText } from '../client/waiting-text.ts';

/** Well within the limits of one request, with inline inputs of any size. */
const SHARDS_PER_APPEND = 64;
const KEEP_ALIVE_MS = 60_000;
/** As in the Python client. */
const MAX_OUTAGE_MS = 600_000;

export type ShardOutcome = { readonly output: Uint8Array } | { readonly reason: string; readonly failure?: ShardFailure | undefined };

export interface StreamListener {
  waiting(text: string): void;
  /** The job has ended, or the grid stayed unreachable. No shard gets an outcome after this. */
  failed(error: unknown): void;
}

interface Unfinished {
  readonly input: Uint8Array;
  readonly finish: (outcome: ShardOutcome) => void;
}

/**
 * The client's side of one open job (docs/reference/open-jobs.md). It repeats requests through restarts of the coordinator, and delivers
 * each outcome once. Without unfinished shards it does not keep the process alive.
 */
export class ShardStream {
  readonly id: string;
  readonly #client: GridClient;
  readonly #listener: StreamListener;
  readonly #unfinished = new Map<number, Unfinished>();
  readonly #ended = new AbortController();
  readonly #keepAlive: NodeJS.Timeout;
  /** The number of shards that were added, and of those that the grid has. */
  #added = 0;
  #stored = 0;
  #cursor = '';
  #isAppending = false;
  #isReceiving = false;

  constructor(client: GridClient, id: string, listener: StreamListener) {
    this.id = id;
    this.#client = client;
    this.#listener = listener;
    // Also while it receives, because the downloads of one page may take long. A failure shows in the next call.
    const ping = (): void => void client.nextResults(id, { cursor: this.#cursor, waitMs: 0 }).catch(() => undefined);
    this.#keepAlive = setInterval(ping, KEEP_ALIVE_MS).unref();
  }

  get shards(): number {
    return this.#added;
  }

  add(input: Uint8Array, finish: Unfinished['finish']): void {
    this.#unfinished.set(this.#added++, { input, finish });
    queueMicrotask(() => this.#work());
  }

  /** Call it when all shards have their outcomes. */
  async close(): Promise<void> {
    this.#stop();
    await retrying(() => this.#client.closeJob(this.id, this.#added)).catch(unlessEnded);
  }

  async cancel(): Promise<void> {
    this.#stop();
    await retrying(() => this.#client.control(this.id, 'cancel')).catch(unlessEnded);
  }

  #stop(): void {
    this.#ended.abort();
    clearInterval(this.#keepAlive);
  }

  #work(): void {
    const fail = (error: unknown): void => {
      if (this.#ended.signal.aborted) return;
      this.#stop();
      this.#listener.failed(error);
    };
    if (!this.#isAppending) this.#append().catch(fail);
    if (!this.#isReceiving) this.#receive().catch(fail);
  }

  #retrying<T>(request: () => Promise<T>): Promise<T> {
    const patiently = (): Promise<T> =>
      request().catch((error: unknown) => {
        throw error instanceof GridError && error.code === 'BUSY' ? new GridError('UNREACHABLE', error.message, { cause: error }) : error;
      });
    return follow(patiently, () => true, {}, { signal: this.#ended.signal, maxOutageMs: MAX_OUTAGE_MS });
  }

  async #append(): Promise<void> {
    this.#isAppending = true;
    while (this.#stored < this.#added) {
      const first = this.#stored;
      const count = Math.min(SHARDS_PER_APPEND, this.#added - first);
      const shards = await Promise.all(Array.from({ length: count }, (_, n) => this.#newShard(first + n)));
      try {
        await this.#retrying(() => this.#client.appendShards(this.id, { first, shards }));
        this.#stored = first + count;
      } catch (error) {
        if (!(error instanceof GridError) || error.code !== 'CONFLICT') throw error;
        const page = await this.#retrying(() => this.#client.nextResults(this.id, { cursor: this.#cursor, waitMs: 0 }));
        if (page.state === 'failed' || page.state === 'cancelled') throw endedError(this.id, page);
        if (page.shards >= first) throw error;
        this.#stored = page.shards;
      }
    }
    this.#isAppending = false;
  }

  /** A finished shard is appended again only if the database has lost it, and then needs no input. */
  async #newShard(index: number): Promise<NewShard> {
    const { input: bytes = new Uint8Array() } = this.#unfinished.get(index) ?? {};
    if (bytes.length <= MAX_INLINE_INPUT_BYTES) return { inputBase64: Buffer.from(bytes).toString('base64') };
    const input = { sha256: sha256Hex(bytes), size: bytes.length };
    await this.#client.upload(input, { bytes }, this.#ended.signal);
    return { input };
  }

  async #receive(): Promise<void> {
    this.#isReceiving = true;
    while (this.#unfinished.size > 0) {
      const stored = this.#stored;
      const page = await this.#retrying(() => this.#client.nextResults(this.id, { cursor: this.#cursor }, this.#ended.signal));
      for (const result of page.results) {
        const outcome = await this.#outcomeOf(result);
        this.#ended.signal.throwIfAborted();
        this.#unfinished.get(result.shard)?.finish(outcome);
        this.#unfinished.delete(result.shard);
      }
      this.#cursor = page.cursor;
      if (page.ended) throw endedError(this.id, page);
      if (page.waiting !== undefined) this.#listener.waiting(waitingText(page.waiting));
      // A failover of the database has lost shards.
      if (page.shards < stored && !this.#isAppending) {
        this.#stored = page.shards;
        this.#work();
      }
    }
    this.#isReceiving = false;
  }

  async #outcomeOf(result: FinishedShard): Promise<ShardOutcome> {
    if (result.state === 'failed') return result;
    const { signal } = this.#ended;
    const open = async (shard: number) => bytesOf(await this.#client.output(this.id, shard, signal), signal);
    return { output: await this.#retrying(() => buffer(outputBytes(result, open))) };
  }
}

function endedError(id: string, { state, reason }: ResultsPage): GridError {
  const how = state === 'cancelled' ? 'was cancelled' : state === 'failed' ? 'has failed' : 'has ended';
  return new GridError('CONFLICT', `job ${id} ${how}${reason === undefined ? '' : `: ${reason}`}`, { fix: 'call grid.workers again' });
}

function unlessEnded(error: unknown): void {
  if (!(error instanceof GridError) || (error.code !== 'CONFLICT' && error.code !== 'NOT_FOUND')) throw error;
}
