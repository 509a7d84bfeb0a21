import { MAX_OPEN_CALLS, MAX_RESULTS_WAIT_MS } from '#contract/api/open-jobs.ts';
import { GridError } from '#runtime/errors.ts';

import { retrying } from '../client/follow.ts';
import { waitingText } from '../client/waiting-text.ts';
import { endedError, JobStream, type ShardOutcome, unlessEnded } from './shard-stream.ts';

const LAST_LOG_MS = 1_000;

/** Sends the calls of `grid.workers({ durable: false })`: each input is one request to a leased worker, and is not stored as a shard. */
export class CallStream extends JobStream {
  #calls = 0;
  #open = 0;
  #shards = 0;

  /** Each lease of a worker counts as a shard of the job, so 1% of the limit is left for the calls that are in flight. */
  hasRoom(maxShards: number): boolean {
    return this.#open < MAX_OPEN_CALLS && this.#shards < 0.99 * maxShards;
  }

  add(input: Buffer, finish: (outcome: ShardOutcome) => void): void {
    this.#open += 1;
    this.#call(input)
      .finally(() => (this.#open -= 1))
      .then(finish, (error: unknown) => this.fail(error));
  }

  /** Waits briefly for the end of the leases, because a worker's log arrives later than its replies. */
  async close(): Promise<void> {
    this.stop();
    await retrying(() => this.client.closeJob(this.id)).catch(unlessEnded);
    await this.client.nextResults(this.id, { waitMs: LAST_LOG_MS }).catch(() => undefined);
  }

  async #call(input: Buffer): Promise<ShardOutcome> {
    const { client, id, job, signal } = this;
    const call = { id: String(this.#calls++), shard: await job.shardOf(input), waitMs: MAX_RESULTS_WAIT_MS };
    for (;;) {
      const { result, shards, waiting } = await this.retrying(() => client.callWorker(id, call, signal)).catch((error: unknown) =>
        this.#explain(error),
      );
      this.#shards = shards;
      if (result !== undefined) return this.outcomeOf(result);
      if (waiting !== undefined) this.listener.waiting(waitingText(waiting));
    }
  }

  async #explain(error: unknown): Promise<never> {
    if (!(error instanceof GridError) || error.code !== 'CONFLICT') throw error;
    const page = await this.retrying(() => this.job.peek());
    throw page.ended ? endedError(this.id, page) : error;
  }
}
