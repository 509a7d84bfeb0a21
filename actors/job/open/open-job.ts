import { ASK } from '#actors/ask-deadlines.ts';
import { type Appended, MAX_RESULTS, MAX_UNFINISHED_SHARDS } from '#contract/api/open-jobs.ts';
import { takesShards } from '#contract/jobs/open-job.ts';
import { MAX_SHARDS } from '#contract/primitives.ts';
import type { Timer } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import type { AppendedShard, ShardOutcome } from '#store/appended-shards.ts';

import type { JobLifecycle } from '../job-lifecycle.ts';
import type { JobParts } from '../job-parts.ts';
import type { AppendOrder, CloseOrder, FinishedQuery, FinishedShards } from '../job.protocol.ts';
import { isFinal } from '../job.state.ts';
import { undelivered } from './cursor.ts';
import { checkAuthor, checkCount, closedRefusal, requireOpenJob } from './refusals.ts';

interface Waiter extends Pick<FinishedQuery, 'delivered'> {
  readonly answer: (found: FinishedShards) => void;
  readonly timer: Timer;
}

/**
 * Handles the client's requests in the JobActor of an open job, which is a job that gets its shards while it runs.
 *
 *   open ──append──▶ open
 *   open ──close──▶ closed, and from then on like a job with a fixed number of shards
 *   open ──no request for `idleSeconds`──▶ cancelled
 */
export class OpenJob {
  readonly #parts: JobParts;
  readonly #lifecycle: JobLifecycle;
  readonly #waiters = new Set<Waiter>();
  /** Monotonic, ms. */
  #lastContactAt: number;

  constructor(parts: JobParts, lifecycle: JobLifecycle) {
    this.#parts = parts;
    this.#lifecycle = lifecycle;
    this.#lastContactAt = parts.context.clock.now();
    this.#watchClient();
    // An ask that was put off would otherwise end only at its deadline.
    parts.context.onStop(() => {
      for (const waiter of this.#waiters) this.#answerIfReady(waiter, true);
    });
  }

  /** The actor handles nothing else meanwhile, so it knows the new shards before their leases. */
  async append({ tenant, shards }: AppendOrder): Promise<Appended> {
    const { job } = this.#parts;
    this.admitRequest(tenant);
    checkAuthor(job.row, tenant);
    if (job.row.spec.open?.calls !== undefined)
      throw new GridError('CONFLICT', `job ${job.row.id} takes calls, not shards`, { fix: 'submit an open job without `open.calls`' });
    const fresh = shards.filter(({ index }) => index >= job.shards.states.length);
    if (fresh.length < shards.length) await this.#checkRepeated(shards.slice(0, shards.length - fresh.length));
    if (fresh.length > 0) await this.add(fresh);
    return this.#counts();
  }

  /** Stores the job's next shards. Await it in a handler. @throws GridError if it has stored nothing */
  async add(fresh: readonly AppendedShard[]): Promise<void> {
    const { job, args, quorum, inputs } = this.#parts;
    const { services, epoch, placement, job: id } = args;
    const count = job.shards.states.length;
    this.#checkRoom(fresh);
    const isLeased = await this.#addLeased(fresh);
    const total = isLeased ? count + 1 : await services.retrying(() => services.store.appendShards(id, epoch, fresh)).catch(unknownOutcome);
    if (total === null) throw new GridError('CONFLICT', `job ${id} has ended`, { fix: 'submit another open job for further shards' });
    // The crash restarts the job, which reads what the database still has.
    if (total !== count + fresh.length) throw new Error(`job ${id} has ${total} stored shards instead of ${count + fresh.length}`);
    job.shards.grow(total);
    inputs.keep(fresh);
    quorum.appended({ first: count, digests: fresh.map(({ digest }) => digest) });
    if (!isLeased) placement.appended(id);
    job.publish();
  }

  async close({ tenant, shards: stated }: CloseOrder): Promise<void> {
    const { job, args } = this.#parts;
    const { services, epoch, job: id } = args;
    const shards = job.shards.states.length;
    this.admitRequest(tenant);
    checkCount(job.row, stated, shards);
    if (!takesShards(job.row.spec)) return;
    if (!(await services.retrying(() => services.store.closeJob(id, epoch, shards)).catch(unknownOutcome))) {
      throw closedRefusal(job.row) ?? new Error(`job ${id} could not be closed with ${shards} shards`);
    }
    job.update({ spec: { ...job.row.spec, shards: { count: shards } } });
    this.#lifecycle.advance();
  }

  stopShard(tenant: string | null, index: number): void {
    const { job, shards } = this.#parts;
    this.admitRequest(tenant);
    if (index >= job.shards.states.length) throw new GridError('NOT_FOUND', `job ${job.row.id} has no shard ${index}`);
    shards.stopShard(index);
  }

  /** Answers as soon as a shard that was not delivered has finished, the job has ended, or the actor stops. */
  finished({ tenant, waitMs, ...query }: FinishedQuery, answer: Waiter['answer']): void {
    this.admitRequest(tenant);
    const waiter: Waiter = { ...query, answer, timer: this.#parts.context.after(waitMs, () => this.#answerIfReady(waiter, true)) };
    this.#waiters.add(waiter);
    this.#answerIfReady(waiter, waitMs === 0);
  }

  /** The client has sent a request. @throws GridError NOT_FOUND, CONFLICT unless this is an open job of its tenant */
  admitRequest(tenant: string | null): void {
    const { context, job } = this.#parts;
    requireOpenJob(job.row.id, job.row, tenant);
    this.#lastContactAt = context.clock.now();
  }

  /** Shards have finished, or the job has ended. Clients that already wait get the `committed` outcomes without a query. */
  changed(committed?: readonly ShardOutcome[]): void {
    for (const waiter of this.#waiters) this.#answerIfReady(waiter, false, committed);
  }

  /** Stores and leases a single shard in one commit if no other is unfinished. Returns false if the caller must append it as usual. */
  async #addLeased([shard, ...others]: readonly AppendedShard[]): Promise<boolean> {
    const { placement, job, epoch } = this.#parts.args;
    if (shard === undefined || others.length > 0 || this.#counts().unfinished > 0) return false;
    return placement.appendLeased({ job, epoch, shard }, ASK).catch(() => false);
  }

  #answerIfReady(waiter: Waiter, isDue: boolean, committed: readonly ShardOutcome[] = []): void {
    const { context, job, args } = this.#parts;
    const indexes = job.row.spec.open?.calls === undefined ? undelivered(job.shards.states, waiter.delivered, MAX_RESULTS) : [];
    if (indexes.length === 0 && !isDue && !isFinal(job.state)) return;
    this.#waiters.delete(waiter);
    waiter.timer.cancel();
    this.#lastContactAt = context.clock.now();
    const known = new Map(committed.map((outcome) => [outcome.index, outcome]));
    const outcomes = indexes.flatMap((index) => known.get(index) ?? []);
    const isKnown = outcomes.length > 0 && outcomes.length === indexes.length;
    const counts = this.#counts();
    const status = { ...counts, ...job.notes(counts.unfinished === 0), state: job.state, closed: !takesShards(job.row.spec) };
    const found = { indexes, ...(isKnown && { outcomes }), ...status };
    // The logs of a failed or a long attempt are not in the commit of its outcome.
    if (indexes.length > 0) void args.reports.flush().then(() => waiter.answer(found));
    else waiter.answer(found);
  }

  #counts(): Appended {
    const { states, finished } = this.#parts.job.shards;
    return { shards: states.length, unfinished: states.length - finished };
  }

  #checkRoom(fresh: readonly AppendedShard[]): void {
    const { row } = this.#parts.job;
    const { shards, unfinished } = this.#counts();
    const refusal = closedRefusal(row);
    if (refusal !== null) throw refusal;
    if (fresh[0]?.index !== shards) {
      throw new GridError('CONFLICT', `first: job ${row.id} has ${shards} shards, so ${fresh[0]?.index} leaves a gap`, {
        path: 'first',
        fix: `append the shards from ${shards} on`,
      });
    }
    if (shards + fresh.length > MAX_SHARDS) {
      throw new GridError('TOO_LARGE', `a job may have at most ${MAX_SHARDS} shards`, { fix: 'close it, and submit another open job' });
    }
    if (unfinished + fresh.length > MAX_UNFINISHED_SHARDS) {
      throw new GridError('BUSY', `job ${row.id} has ${unfinished} unfinished shards, and the limit is ${MAX_UNFINISHED_SHARDS}`, {
        fix: 'wait for results, and repeat the request',
      });
    }
  }

  async #checkRepeated(shards: readonly AppendedShard[]): Promise<void> {
    const { services, job: id } = this.#parts.args;
    const indexes = shards.map(({ index }) => index);
    const stored = await services.retrying(() => services.store.appendedDigests(id, indexes));
    const n = shards.findIndex(({ index, digest }) => stored.get(index) !== digest);
    if (n < 0) return;
    throw new GridError('CONFLICT', `shards[${n}]: job ${id} already has a different shard ${indexes[n]}`, {
      path: `shards[${n}]`,
      fix: `append new shards from ${this.#counts().shards} on`,
    });
  }

  #watchClient(): void {
    const { context, job } = this.#parts;
    const { open } = job.row.spec;
    if (open === undefined || closedRefusal(job.row) !== null) return;
    const silentMs = this.#waiters.size > 0 ? 0 : context.clock.now() - this.#lastContactAt;
    const leftMs = open.idleSeconds * 1_000 - silentMs;
    if (leftMs > 0) context.after(leftMs, () => this.#watchClient());
    else this.#lifecycle.end('cancelled', `its client was not heard for ${open.idleSeconds} s`);
  }
}

/** A refusal would only answer the ask. After a write that may have been committed, the actor must crash and read the job again. */
function unknownOutcome(cause: unknown): never {
  throw new Error('a change of an open job may or may not be stored', { cause });
}
