import { MAX_INLINE_INPUT_BYTES } from '#contract/api/open-jobs.ts';
import { quoteNote } from '#contract/jobs/failure-words.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { MAX_SHARDS } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridClient } from '../client/grid-client.ts';
import { withFieldsOfFlags } from '../client/run-flags/job-of-flags.ts';
import { BatchSize } from './batch-size.ts';
import { CallStream } from './call-stream.ts';
import { fromClone } from '../deployments/exact-values.ts';
import { printable, readReply, rebuildThrown } from './read-reply.ts';
import { type JobStream, type ShardOutcome, ShardStream } from './shard-stream.ts';
import { type Batch, encode } from './values.ts';
import { type Output, WorkerOutput } from './worker-output.ts';

/**
 * Packs calls into shards, appends those to a running job, and settles each call with its result.
 *
 *   a call    queued ──▶ sent ──▶ settled
 *             sent ──its worker ends at another call──▶ queued
 *             sent ──its worker ends at this call, or at an unknown one──▶ queued to run alone ──no repeat is left──▶ rejected
 *   the pool  open ──close──▶ closing ──no call is left──▶ ended        any state ──force, or a failure of the job──▶ ended
 */

/** The limit of unfinished shards. It doubles while the grid has leased them all, so it follows the size of the grid. */
const WINDOW = { first: 32, most: 8_192 };
const TICK_MS = 1_000;
/** A few waiting calls are spread over this many shards, however quick they are. */
const MIN_SPREAD = 8;
const BYTES_PER_CALL = 32;
/**
 * One machine may be at fault, so after a failed start the calls wait for a reply of another worker. If none can come, a few shards are
 * sent again.
 */
const FAILED_STARTS = { rounds: 3, shards: 4 };
/**
 * How often a call is sent again. `innocent`, as in the Python client: somebody has ended its worker, or no call is known to be the cause.
 * `marked`: its worker failed at this call, but may have used its time or memory on other calls.
 */
const REPEATS = { innocent: 3, marked: 1 };
/** The signals with which somebody ends a worker, as opposed to those of a crash. */
const KILL_SIGNALS: ReadonlySet<string | undefined> = new Set(['SIGKILL', 'SIGTERM', 'SIGHUP']);
const MALFORMED = 'its machine sent a malformed result';

export interface Call {
  readonly name: string;
  readonly argument: Uint8Array;
  resolve(value: unknown): void;
  reject(error: unknown): void;
  /** Nobody waits for the call any more, so it is not sent. */
  isAbandoned?: boolean;
  /** How often it was sent again after a failure that may have been its own. It then runs alone. */
  repeats?: number;
}

export interface PoolOptions {
  readonly client: GridClient;
  readonly firstJob: string;
  /** Submits another job with the same spec, and returns its id. */
  readonly submitAgain: () => Promise<string>;
  readonly output: Output;
  /** Whether each batch is stored as a shard. If not, it goes straight to a leased worker (`open.calls` in the spec). */
  readonly durable: boolean;
  /** The job names several systems, so the coordinator may warn that one of them lacks a package. */
  readonly mayWarn?: boolean;
  readonly shardsPerJob?: number;
}

export class CallPool {
  readonly #options: PoolOptions;
  readonly #sizes = new Map<string, BatchSize>();
  /** Calls that were sent before go first, because a map waits for its oldest call. */
  #queued: Call[] = [];
  #retryQueue: Call[] = [];
  readonly #sent = new Set<readonly Call[]>();
  #job: { readonly stream: JobStream; readonly log: WorkerOutput };
  #window = WINDOW.first;
  /** Set from a failed start until the next reply. */
  #failedStart: { readonly reason: string; rounds: number } | null = null;
  #lastWaitText = '';
  #warnings: Promise<void> | undefined;
  #isFlushPlanned = false;
  #isChangingJob = false;
  #ticker: NodeJS.Timeout | undefined;
  #closing: Promise<void> | undefined;
  #isClosed = false;
  #onDrained: (() => void) | undefined;
  /** Set when the pool has ended early. */
  #failure: { readonly error: unknown; readonly cancelled: Promise<void> } | undefined;

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#job = this.#follow(options.firstJob);
  }

  get jobId(): string {
    return this.#job.stream.id;
  }

  /** How many calls of this function keep the grid busy. */
  capacity(name: string): number {
    return 2 * this.#window * this.#batchSizeOf(name).calls;
  }

  /** @throws if the pool takes no more calls */
  add(call: Call): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.#closing !== undefined) throw closedError();
    this.#queued.push(call);
    this.#planFlush();
  }

  async close(force: boolean): Promise<void> {
    if (force && !this.#isClosed) this.#fail(closedError());
    await Promise.all([(this.#closing ??= this.#close()), this.#failure?.cancelled]);
    this.#isClosed = true;
  }

  async #close(): Promise<void> {
    if (this.#failure === undefined) {
      await new Promise<void>((resolve) => {
        this.#onDrained = resolve;
        this.#planFlush();
      });
    }
    await (this.#failure?.cancelled ?? this.#closeJob());
  }

  async #closeJob(): Promise<void> {
    const { stream, log } = this.#job;
    try {
      await stream.close();
    } finally {
      await log.showRest();
    }
  }

  #follow(id: string): { stream: JobStream; log: WorkerOutput } {
    const { client, output, durable } = this.#options;
    const waiting = (text: string): void => {
      if (text !== this.#lastWaitText) output('stderr', `corpgrid: ${printable((this.#lastWaitText = text))}\n`);
    };
    return {
      stream: new (durable ? ShardStream : CallStream)(client, id, { waiting, failed: (error) => this.#fail(error) }),
      log: new WorkerOutput(client, id, output),
    };
  }

  #batchSizeOf(name: string): BatchSize {
    const size = this.#sizes.get(name) ?? new BatchSize();
    this.#sizes.set(name, size);
    return size;
  }

  /** Waits for the other calls of this iteration of the event loop. */
  #planFlush(): void {
    if (this.#isFlushPlanned) return;
    this.#isFlushPlanned = true;
    setImmediate(() => {
      this.#isFlushPlanned = false;
      if (this.#failure === undefined && !this.#isChangingJob) this.#flush();
    });
  }

  #flush(): void {
    const { shardsPerJob = MAX_SHARDS } = this.#options;
    const failed = this.#failedStart;
    if (failed !== null && this.#sent.size > 0) return;
    if (failed !== null && (failed.rounds += 1) >= FAILED_STARTS.rounds) return this.#fail(this.#workerError(failed.reason));
    const window = failed === null ? this.#window : FAILED_STARTS.shards;
    const hasRoom = (): boolean => this.#sent.size < window && this.#job.stream.hasRoom(shardsPerJob);
    for (const queue of [this.#retryQueue, this.#queued]) {
      const most = Math.ceil(queue.length / MIN_SPREAD);
      let taken = 0;
      while (taken < queue.length && hasRoom()) {
        const end = this.#batchEnd(queue, taken, most);
        const calls = queue.slice(taken, end).filter(({ isAbandoned }) => isAbandoned !== true);
        if (calls.length > 0) this.#send(calls);
        taken = end;
      }
      queue.splice(0, taken);
    }
    if (this.#sent.size > 0) return void (this.#ticker ??= setInterval(() => void this.#tick(), TICK_MS).unref());
    clearInterval(this.#ticker);
    this.#ticker = undefined;
    if (this.#retryQueue.length + this.#queued.length === 0) this.#onDrained?.();
    else this.#changeJob().catch((error: unknown) => this.#fail(error));
  }

  /** A batch is as large as its slowest function allows, and its input stays inline unless it has only one call. */
  #batchEnd(queue: readonly Call[], start: number, most: number): number {
    let end = start;
    let bytes = BYTES_PER_CALL;
    let limit = most;
    for (let call = queue[end]; call !== undefined; call = queue[end]) {
      bytes += call.argument.length + 2 * call.name.length + BYTES_PER_CALL;
      limit = Math.min(limit, call.repeats !== undefined ? 1 : this.#batchSizeOf(call.name).calls);
      if (end > start && (end - start >= limit || bytes > MAX_INLINE_INPUT_BYTES)) break;
      end += 1;
    }
    return end;
  }

  #send(calls: readonly Call[]): void {
    this.#sent.add(calls);
    const input = encode(calls.map(({ name, argument }) => [name, argument]) satisfies Batch);
    this.#job.stream.add(Buffer.from(input.buffer, input.byteOffset, input.length), (outcome) => void this.#finish(calls, outcome));
  }

  /** What a durable call has printed is shown before it settles. A leased worker's log arrives later than its reply. */
  async #finish(calls: readonly Call[], outcome: ShardOutcome): Promise<void> {
    if (this.#options.mayWarn === true) await (this.#warnings ??= this.#showWarnings());
    const reply = 'output' in outcome ? readReply(outcome.output, calls.length) : null;
    if (reply === null || (reply.hasPrinted && this.#options.durable)) await this.#job.log.show();
    else if (reply.hasPrinted) this.#job.log.showSoon();
    if (!this.#sent.delete(calls)) return;
    this.#planFlush();
    if ('reason' in outcome) return this.#retryOrReject(calls, outcome.reason, outcome.failure);
    if (reply === null) return this.#retryOrReject(calls, MALFORMED, { cause: 'other', message: MALFORMED });
    this.#failedStart = null;
    for (const [n, [hasReturned, bytes, ms]] of reply.outcomes.entries()) {
      const call = calls[n] as Call;
      this.#batchSizeOf(call.name).measured(ms, bytes.length);
      try {
        if (hasReturned) call.resolve(fromClone(bytes));
        else call.reject(rebuildThrown(fromClone(bytes)));
      } catch (cause) {
        call.reject(this.#workerError('the result cannot be read by this version of Node, or is malformed', cause));
      }
    }
  }

  async #showWarnings(): Promise<void> {
    const job = await this.#options.client.job(this.jobId).catch(() => null);
    for (const { text } of job?.warnings ?? []) this.#options.output('stderr', `corpgrid: warning: ${printable(text)}\n`);
  }

  #retryOrReject(calls: readonly Call[], reason: string, failure: ShardFailure): void {
    const { worker, item, signal, message } = failure;
    const marked = item === undefined ? undefined : calls[item];
    const most = marked === undefined || KILL_SIGNALS.has(signal) ? REPEATS.innocent : REPEATS.marked;
    for (const call of calls) {
      const isBlamed = worker !== 'start' && (marked ?? call) === call;
      const runs = (call.repeats ?? 0) + 1;
      if (!isBlamed || runs <= most) this.#retryQueue.push(isBlamed ? Object.assign(call, { repeats: runs }) : call);
      else call.reject(this.#workerError(`the call failed ${runs === 2 ? 'twice' : `${runs} times`}: ${message}${quoteNote(failure)}`));
    }
    if (worker === 'start') this.#failedStart ??= { reason, rounds: 0 };
  }

  #workerError(message: string, cause?: unknown): GridError {
    return new GridError('WORKER_FAILED', printable(withFieldsOfFlags(message)), {
      fix: `\`corpgrid logs ${this.jobId}\` has the output of the workers`,
      cause,
    });
  }

  async #tick(): Promise<void> {
    void this.#job.log.show();
    if (this.#sent.size < this.#window / 2 || this.#window >= WINDOW.most) return;
    const job = await this.#options.client.job(this.jobId).catch(() => null);
    if (job === null || job.counts.leased < this.#window / 2) return;
    this.#window *= 2;
    this.#planFlush();
  }

  /** Continues in a new job, because the current one has reached the maximum number of shards. */
  async #changeJob(): Promise<void> {
    this.#isChangingJob = true;
    await this.#closeJob();
    this.#job = this.#follow(await this.#options.submitAgain());
    this.#isChangingJob = false;
    if (this.#failure === undefined) this.#planFlush();
    else await this.#job.stream.cancel();
  }

  /** A grid that does not get the request cancels the job after its idle time. */
  async #cancel(isUnreachable: boolean): Promise<void> {
    if (!isUnreachable) await this.#job.stream.cancel().catch(() => undefined);
  }

  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error, cancelled: this.#cancel(error instanceof GridError && error.code === 'UNREACHABLE') };
    clearInterval(this.#ticker);
    for (const call of [...this.#sent, this.#retryQueue, this.#queued].flat()) call.reject(error);
    this.#sent.clear();
    this.#retryQueue = [];
    this.#queued = [];
    this.#onDrained?.();
  }
}

function closedError(): GridError {
  return new GridError('CONFLICT', 'the workers are closed', { fix: 'call grid.workers again' });
}
