import type { Cancellable } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

import { isRetryable, type RetryOptions, withDatabaseRetry } from './connection-errors.ts';

/**
 * Group commit: many callers share one commit at a time, and each gets its result only when its change is durable. It is unrelated to
 * placement's ledger of resources.
 *
 * States: `idle` → (a change arrives, with all others of the same event-loop iteration) → `committing` → (the commit ends) → `gathering`, while the queued
 * changes are fewer than a batch and younger than `maxDelayMs` → `committing` again, or `idle` if nothing is queued. So a single change is
 * not delayed, and under load the batches grow: what arrives during one commit forms the next. `close` commits what is queued and accepts
 * no more. Nothing is persisted here.
 *
 * After a transient failure the whole commit is retried, so changes must be idempotent. After any other failure the batch is bisected until
 * the faulty changes are isolated; they get the error, and the others their outcomes. The order of the changes is always kept.
 */
export interface CommitQueue<Change, Outcome> {
  /**
   * Settles after the commit that contains the change.
   * @throws GridError BUSY if `maxQueued` changes are queued; UNREACHABLE after `close`; otherwise what `commit` threw for it
   */
  submit(change: Change): Promise<Outcome>;
  /** Like `submit`, for changes that must share a commit. Outcomes are in the same order. If one change fails, all do. */
  submitAll(changes: readonly Change[]): Promise<readonly Outcome[]>;
  /**
   * Like `submitAll`, but never `BUSY`. For changes that follow from work already accepted, such as ten thousand attempts ending at once.
   * With `soon`, the batch does not wait for further changes.
   */
  submitUnbounded(changes: readonly Change[], options?: { readonly soon?: boolean }): Promise<readonly Outcome[]>;
  /** Resolves when every change submitted before this call has its result. */
  answered(): Promise<void>;
  /** Resolves when nothing is queued or being committed. */
  idle(): Promise<void>;
  /** Accepts no more changes, and resolves when all accepted ones have their results. */
  close(): Promise<void>;
}

export interface CommitQueueOptions<Change, Outcome> extends RetryOptions {
  /** Commits the changes atomically, and returns one outcome for each, in order. Must be idempotent. */
  readonly commit: (batch: readonly Change[]) => Promise<readonly Outcome[]>;
  /** The maximum number of changes in one commit. Default: 500. */
  readonly maxBatch?: number;
  /** How long a change that arrived during a commit may wait for others to join its batch. Default: 10. */
  readonly maxDelayMs?: number;
  /** The maximum number of queued changes. Default: 10,000. */
  readonly maxQueued?: number;
}

interface Entry<Change, Outcome> {
  readonly changes: readonly Change[];
  readonly arrivedAt: number;
  readonly answer: PromiseWithResolvers<readonly Outcome[]>;
}

export function createCommitQueue<Change, Outcome>(options: CommitQueueOptions<Change, Outcome>): CommitQueue<Change, Outcome> {
  const { commit, host, maxBatch = 500, maxDelayMs = 10, maxQueued = 10_000 } = options;
  type Entries = readonly Entry<Change, Outcome>[];
  const queue: Entry<Change, Outcome>[] = [];
  /** The number of changes in the queue. */
  let queued = 0;
  /** Whether a queued change was submitted with `soon`. */
  let isUrgent = false;
  let state: 'idle' | 'starting' | 'committing' | 'gathering' = 'idle';
  let timer: Cancellable | undefined;
  let closed = false;
  let becameIdle: PromiseWithResolvers<void> | undefined;
  // Results arrive in order, so when the newest change has its result, all earlier ones do.
  let newest: Promise<unknown> = Promise.resolve();

  const commitOrBisect = async (entries: Entries): Promise<void> => {
    try {
      const changes = entries.flatMap((entry) => entry.changes);
      const outcomes = await withDatabaseRetry(() => commit(changes), options);
      if (outcomes.length !== changes.length) throw new MiscountedOutcomes(changes.length, outcomes.length);
      let first = 0;
      for (const entry of entries) entry.answer.resolve(outcomes.slice(first, (first += entry.changes.length)));
    } catch (error) {
      if (entries.length === 1 || isRetryable(error) || error instanceof MiscountedOutcomes) {
        for (const entry of entries) entry.answer.reject(error);
        return;
      }
      const middle = Math.ceil(entries.length / 2);
      await commitOrBisect(entries.slice(0, middle));
      await commitOrBisect(entries.slice(middle));
    }
  };
  /** Takes the entries that fit into one commit, and at least one however large it is. */
  const takeBatch = (): Entries => {
    let taken = 0;
    let changes = 0;
    for (const entry of queue) {
      if (taken > 0 && changes + entry.changes.length > maxBatch) break;
      taken += 1;
      changes += entry.changes.length;
    }
    queued -= changes;
    isUrgent &&= taken < queue.length;
    return queue.splice(0, taken);
  };
  const commitNext = async (): Promise<void> => {
    state = 'committing';
    timer?.cancel();
    await commitOrBisect(takeBatch());
    scheduleNext();
  };
  const scheduleNext = (): void => {
    const oldest = queue[0];
    if (oldest === undefined) {
      state = 'idle';
      becameIdle?.resolve();
      becameIdle = undefined;
      return;
    }
    const remainingDelayMs = oldest.arrivedAt + maxDelayMs - host.clock.now();
    if (closed || isUrgent || remainingDelayMs <= 0 || queued >= maxBatch) {
      void commitNext();
      return;
    }
    state = 'gathering';
    timer = host.scheduler.after(remainingDelayMs, () => void commitNext());
  };
  const onSubmitted = (): void => {
    if (state === 'idle') {
      state = 'starting';
      host.scheduler.yieldThen(() => void commitNext());
    } else if (state === 'gathering' && (isUrgent || queued >= maxBatch)) {
      void commitNext();
    }
  };
  const idle = (): Promise<void> => {
    if (state === 'idle') return Promise.resolve();
    becameIdle ??= Promise.withResolvers<void>();
    return becameIdle.promise;
  };

  const submitAll = async (changes: readonly Change[]): Promise<readonly Outcome[]> => {
    if (!closed && queued >= maxQueued) throw fullRefusal(maxQueued);
    return submitUnbounded(changes);
  };
  const submitUnbounded = async (changes: readonly Change[], { soon = false } = {}): Promise<readonly Outcome[]> => {
    if (closed) throw closedRefusal();
    const answer = Promise.withResolvers<readonly Outcome[]>();
    newest = answer.promise;
    queue.push({ changes, arrivedAt: host.clock.now(), answer });
    queued += changes.length;
    isUrgent ||= soon;
    onSubmitted();
    return answer.promise;
  };

  return {
    async submit(change) {
      const [outcome] = await submitAll([change]);
      return outcome as Outcome;
    },
    submitAll,
    submitUnbounded,
    answered: () =>
      newest.then(
        () => undefined,
        () => undefined,
      ),
    idle,
    close() {
      closed = true;
      if (state === 'gathering') void commitNext();
      return idle();
    },
  };
}

/** A bug in the `commit` function. Outcomes cannot be matched to changes, so all changes fail. */
class MiscountedOutcomes extends Error {
  override readonly name = 'MiscountedOutcomes';

  constructor(changes: number, outcomes: number) {
    super(`A commit of ${changes} changes returned ${outcomes} outcomes.`);
  }
}

function fullRefusal(waiting: number): GridError {
  return new GridError('BUSY', `The database is overloaded: ${waiting} changes are waiting.`, { fix: 'Try again in a second.' });
}

function closedRefusal(): GridError {
  return new GridError('UNREACHABLE', 'This coordinator is stopping and accepts no more changes.', {
    fix: 'Retry: another coordinator takes over.',
  });
}
