import { type FinishedShard, MAX_RESULTS_WAIT_MS, type ResultsPage } from '#contract/api/open-jobs.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { GridError } from '#runtime/errors.ts';

import { follow, retrying } from '../client/follow.ts';
import type { GridClient } from '../client/grid-client.ts';
import { RemoteOpenJob } from '../client/remote-open-job.ts';
import { waitingText } from '../client/waiting-text.ts';

/** The large inputs of one append are uploaded together. */
const SHARDS_PER_APPEND = 64;
const KEEP_ALIVE_MS = 60_000;
/** How long requests are repeated while the grid is unreachable. The Python client has the same limit. */
const MAX_OUTAGE_MS = 600_000;

export type ShardOutcome = { readonly output: Uint8Array } | { readonly reason: string; readonly failure: ShardFailure };

export interface StreamListener {
  waiting(text: string): void;
  /** The job has ended, or the grid stayed unreachable. No shard gets an outcome after this. */
  failed(error: unknown): void;
}

interface Unfinished {
  readonly input: Buffer;
  readonly finish: (outcome: ShardOutcome) => void;
}

/**
 * The client's side of a job that takes inputs while it runs (docs/reference/open-jobs.md). It retries through outages, and delivers
 * each outcome once. Without unfinished inputs it does not keep the process alive.
 */
export abstract class JobStream {
  readonly id: string;
  protected readonly client: GridClient;
  protected readonly job: RemoteOpenJob;
  protected readonly listener: StreamListener;
  readonly #ended = new AbortController();
  protected readonly signal: AbortSignal = this.#ended.signal;
  readonly #keepAlive: NodeJS.Timeout;

  constructor(client: GridClient, id: string, listener: StreamListener) {
    this.id = id;
    this.client = client;
    this.listener = listener;
    this.job = new RemoteOpenJob(client, id, (request) => this.retrying(request), this.signal);
    // The job is kept alive even while results arrive, because the downloads of one page may take long.
    this.#keepAlive = this.job.keepAlive(KEEP_ALIVE_MS);
  }

  /** Whether it takes another input now, if the job may have this many shards. */
  abstract hasRoom(maxShards: number): boolean;
  abstract add(input: Buffer, finish: Unfinished['finish']): void;
  /** Call it when all inputs have their outcomes. */
  abstract close(): Promise<void>;

  async cancel(): Promise<void> {
    this.stop();
    await retrying(() => this.client.control(this.id, 'cancel')).catch(unlessEnded);
  }

  protected stop(): void {
    this.#ended.abort();
    clearInterval(this.#keepAlive);
  }

  protected fail(error: unknown): void {
    if (this.signal.aborted) return;
    this.stop();
    this.listener.failed(error);
  }

  protected retrying<T>(request: () => Promise<T>): Promise<T> {
    // `follow` retries only outages, so a busy grid is reported to it as unreachable.
    const withRetry = (): Promise<T> =>
      request().catch((error: unknown) => {
        throw error instanceof GridError && error.code === 'BUSY' ? new GridError('UNREACHABLE', error.message, { cause: error }) : error;
      });
    return follow(withRetry, () => true, {}, { signal: this.signal, maxOutageMs: MAX_OUTAGE_MS });
  }

  protected async outcomeOf(result: FinishedShard): Promise<ShardOutcome> {
    const outcome = result.state === 'failed' ? result : { output: await this.retrying(() => this.job.output(result, this.signal)) };
    this.signal.throwIfAborted();
    return outcome;
  }
}

/** Each input is a shard. */
export class ShardStream extends JobStream {
  readonly #unfinished = new Map<number, Unfinished>();
  #added = 0;
  #isAppending = false;
  #isReceiving = false;
  #notes: readonly string[] = [];

  hasRoom(maxShards: number): boolean {
    return this.#added < maxShards;
  }

  add(input: Buffer, finish: Unfinished['finish']): void {
    this.#unfinished.set(this.#added++, { input, finish });
    queueMicrotask(() => this.#work());
  }

  async close(): Promise<void> {
    this.stop();
    await retrying(() => this.client.closeJob(this.id, this.#added)).catch(unlessEnded);
  }

  #work(): void {
    const fail = (error: unknown): void => this.fail(error);
    if (!this.#isAppending) this.#append().catch(fail);
    if (!this.#isReceiving) this.#receive().catch(fail);
  }

  async #append(): Promise<void> {
    const { job } = this;
    // A finished shard is appended again only if the database has lost it, and then needs no input.
    const shardAt = (index: number) => job.shardOf(this.#unfinished.get(index)?.input ?? Buffer.alloc(0));
    this.#isAppending = true;
    while (job.shards < this.#added) {
      const length = Math.min(SHARDS_PER_APPEND, this.#added - job.shards);
      const shards = await Promise.all(Array.from({ length }, (_, n) => shardAt(job.shards + n)));
      try {
        await job.append(shards);
      } catch (error) {
        if (!(error instanceof GridError) || error.code !== 'CONFLICT') throw error;
        const page = await this.retrying(() => job.peek());
        if (page.state === 'failed' || page.state === 'cancelled') throw endedError(this.id, page);
        if (page.shards >= job.shards) throw error;
        job.shards = page.shards;
      }
    }
    this.#isAppending = false;
  }

  async #receive(): Promise<void> {
    this.#isReceiving = true;
    while (this.#unfinished.size > 0) {
      const page = await this.job.next(MAX_RESULTS_WAIT_MS);
      for (const line of page.notes ?? []) if (!this.#notes.includes(line)) this.listener.waiting(line);
      this.#notes = page.notes ?? [];
      for (const result of page.results) {
        const outcome = await this.outcomeOf(result);
        this.#unfinished.get(result.shard)?.finish(outcome);
        this.#unfinished.delete(result.shard);
      }
      if (page.ended) throw endedError(this.id, page);
      if (page.waiting !== undefined) this.listener.waiting(waitingText(page.waiting));
      if (page.isLost && !this.#isAppending) {
        this.job.shards = page.shards;
        this.#work();
      }
    }
    this.#isReceiving = false;
  }
}

export function endedError(id: string, { state, reason }: ResultsPage): GridError {
  const how = state === 'cancelled' ? 'was cancelled' : state === 'failed' ? 'has failed' : 'has ended';
  return new GridError('CONFLICT', `job ${id} ${how}${reason === undefined ? '' : `: ${reason}`}`, { fix: 'call grid.workers again' });
}

export function unlessEnded(error: unknown): void {
  if (!(error instanceof GridError) || (error.code !== 'CONFLICT' && error.code !== 'NOT_FOUND')) throw error;
}
