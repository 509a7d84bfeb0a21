import { DamagedFileError } from '#agent/bundle/file-snapshot.ts';
import { AddressError, ExpiredCredentialsError, TransferError } from '#agent/bundle/transfer.ts';
import type { WaitingOutput } from '#agent/bundle/output-parts.ts';
import type { FromAgent, VoteMessage } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence, type SignedRequest } from '#contract/primitives.ts';
import type { Settled, Timer } from '#runtime/actor/actor.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Journal } from './journal.ts';
import { inBatches, offersOf } from './vote-batches.ts';

/** A vote that is not settled within this time is sent again, because the reply may have been lost. */
const RESEND_MS = 60_000;

/** How long a vote waits for the others of its batch, which travel in one message. They are late only if they have a large output. */
const GATHER_MS = 10;

export interface OutboxOptions {
  readonly journal: Journal;
  readonly log: Log;
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
  /** Runs async work, and calls `then` in the LinkActor. */
  readonly pipe: <T>(work: Promise<T>, then: (result: Settled<T>) => void) => void;
  /** Returns false if the link accepts nothing now. */
  readonly send: (message: FromAgent) => boolean;
  readonly isConnected: () => boolean;
  readonly upload: (waiting: WaitingOutput, put: SignedRequest, signal: AbortSignal, vote: VoteMessage) => Promise<void>;
  readonly uploadBatch: (
    outputs: readonly WaitingOutput[],
    put: SignedRequest,
    signal: AbortSignal,
    votes: readonly VoteMessage[],
  ) => Promise<void>;
  /** The form in which a vote of the journal is sent. */
  readonly outgoing?: (vote: VoteMessage) => VoteMessage;
  /** Called when the store has finally refused the vote's output, or its file is damaged. */
  readonly refused: (vote: VoteMessage, error: TransferError | DamagedFileError) => void;
}

/** Sends the journal's results to the grid. */
export interface ResultOutbox {
  /** Sends what is due. */
  send(): void;
  /** A vote was written; the others of its batch may follow shortly. */
  added(vote: VoteMessage): void;
  /** A new session has started, so everything must be sent again. */
  restart(): void;
  /** The grid's permission to upload an object of this vote, whose hash is in `objects`; `put` is null if the store already has it. */
  upload(fence: Fence, objects: readonly string[], put: SignedRequest | null): void;
  /** Like `upload`, for the outputs of these votes in one request. */
  uploadBatch(fences: readonly Fence[], objects: readonly string[], put: SignedRequest | null): void;
  /** Whether an object of this pending vote still has to be uploaded. */
  needsUpload(fence: Fence): boolean;
  /** The votes whose outputs are being uploaded, or wait for that, by `fenceText`. */
  uploading(): string[];
  /** The grid has no record of these votes, so they are sent again, even if they were acknowledged. */
  recall(fences: readonly Fence[]): void;
  /** Null unless recalled votes are being read from the disk. What is piped to it runs when they have been sent. */
  recalling(): Promise<unknown> | null;
  /** The vote is settled, or no longer needed. */
  forget(fence: Fence): void;
  close(): void;
}

/** How far a vote of the journal has come. */
interface VoteProgress {
  /** When it was last offered or sent in this session. With null, it is sent as soon as the link accepts it. */
  sentAt: number | null;
  /** How many of its files the grid has. */
  storedFiles: number;
  /** The URL of its last upload was refused. */
  hadRefusedUrl: boolean;
  /** Its batch has failed, so it is uploaded alone: one damaged file must not cost the others. */
  isUnbatched: boolean;
}

/**
 * in the journal ──(each object too large for its vote: offered ──▶ uploading ──▶ stored)──▶ sent ──▶ settled
 *
 * Only the journal survives a restart. Each output is then offered again, and the grid asks for no upload if it already has it.
 */
export function createOutbox(options: OutboxOptions): ResultOutbox {
  const { journal, log, now, after, pipe, send, isConnected, upload, refused, outgoing = (vote) => vote } = options;
  /** By `fenceText`. A vote without an entry has made no progress yet. */
  const progress = new Map<string, VoteProgress>();
  /** The uploads in progress, by `fenceText`. The votes of a batch share one. */
  const uploads = new Map<string, AbortController>();
  /** How many votes of each incomplete batch are in the journal, by signature. */
  const arrived = new Map<string, number>();
  let batchTimer: Timer | null = null;
  let recalling: Promise<unknown> | null = null;

  const nextUpload = (fence: Fence): WaitingOutput | undefined => journal.filesOf(fence)[progress.get(fenceText(fence))?.storedFiles ?? 0];
  const needsUpload = (fence: Fence): boolean => nextUpload(fence) !== undefined;

  function progressOf(key: string): VoteProgress {
    const known = progress.get(key) ?? { sentAt: null, storedFiles: 0, hadRefusedUrl: false, isUnbatched: false };
    progress.set(key, known);
    return known;
  }

  function isDue({ fence }: VoteMessage): boolean {
    const at = progress.get(fenceText(fence))?.sentAt ?? null;
    return !uploads.has(fenceText(fence)) && (at === null || now() - at >= RESEND_MS);
  }

  function sendDue(): void {
    const due = journal.pending().filter(isDue);
    const awaitingUpload = due.flatMap(({ job, shard, fence }) => {
      const next = nextUpload(fence);
      return next === undefined ? [] : { job, shard, fence, output: next.output };
    });
    const votes = due.filter(({ fence }) => !needsUpload(fence)).map(outgoing);
    const offers = offersOf(awaitingUpload, ({ fence }) => progress.get(fenceText(fence))?.isUnbatched !== true);
    for (const { message, fences } of [...offers, ...inBatches(votes)]) {
      if (!send(message)) return;
      for (const fence of fences) progressOf(fenceText(fence)).sentAt = now();
    }
  }

  function markDue(keys: Iterable<string>): void {
    for (const key of keys) if (progress.has(key)) progressOf(key).sentAt = null;
  }

  /** Sends the next message about each of these votes now. */
  function proceed(keys: readonly string[]): void {
    markDue(keys);
    if (isConnected()) sendDue();
  }

  function markStored(...keys: string[]): void {
    for (const key of keys) progressOf(key).storedFiles += 1;
    proceed(keys);
  }

  function uploadBatch(fences: readonly Fence[], objects: readonly string[], put: SignedRequest | null): void {
    const pending = new Map(journal.pending().map((vote) => [fenceText(vote.fence), vote]));
    const keys = fences
      .filter((fence, n) => nextUpload(fence)?.output.sha256 === objects[n])
      .map(fenceText)
      .filter((key) => pending.has(key) && !uploads.has(key));
    if (put === null) return markStored(...keys);
    // The permission is for exactly these outputs, so the remaining ones need another.
    if (keys.length < fences.length) return proceed(keys);
    const votes = keys.flatMap((key) => pending.get(key) ?? []);
    const outputs = votes.flatMap(({ fence }) => nextUpload(fence) ?? []);
    const abort = new AbortController();
    for (const key of keys) uploads.set(key, abort);
    pipe(options.uploadBatch(outputs, put, abort.signal, votes), (result) => {
      if (abort.signal.aborted) return;
      const remaining = keys.filter((key) => uploads.get(key) === abort);
      for (const key of remaining) uploads.delete(key);
      if (result.ok) return markStored(...remaining);
      log.warn({ error: result.error }, 'a batch of outputs was not stored; each is now uploaded alone');
      for (const key of remaining) progressOf(key).isUnbatched = true;
      proceed(remaining);
    });
  }

  return {
    send: sendDue,
    added(vote) {
      const { batch, signature } = vote;
      if (batch === undefined) return sendDue();
      const count = (arrived.get(signature) ?? 0) + 1;
      arrived.set(signature, count);
      if (count === batch.size) {
        arrived.delete(signature);
        return sendDue();
      }
      batchTimer ??= after(GATHER_MS, () => {
        batchTimer = null;
        arrived.clear();
        if (isConnected()) sendDue();
      });
    },
    restart: () => markDue(progress.keys()),
    upload(fence, [sha256], put) {
      const key = fenceText(fence);
      const next = nextUpload(fence);
      if (next === undefined || next.output.sha256 !== sha256 || uploads.has(key)) return;
      if (put === null) return markStored(key);
      const vote = journal.pending().find((one) => fenceText(one.fence) === key);
      if (vote === undefined) return;
      const since = now();
      const abort = new AbortController();
      uploads.set(key, abort);
      pipe(upload(next, put, abort.signal, vote), (result) => {
        if (abort.signal.aborted) return;
        uploads.delete(key);
        if (result.ok) return markStored(key);
        const { error } = result;
        // The URL may have expired during a sleep, a pause or a slow upload. If a new one is refused at once, the refusal is final.
        const wasNew = progressOf(key).hadRefusedUrl && now() - since < RESEND_MS;
        const mayHaveExpired = error instanceof ExpiredCredentialsError || (error instanceof AddressError && !wasNew);
        if (error instanceof DamagedFileError || (error instanceof TransferError && !mayHaveExpired)) return refused(vote, error);
        progressOf(key).hadRefusedUrl = mayHaveExpired;
        // The output is offered again a minute after the last offer.
        log.warn({ fence: key, error }, 'an output is not stored yet');
      });
    },
    uploadBatch,
    needsUpload,
    uploading: () => [...uploads.keys()],
    recall(fences) {
      const reading = Promise.all([recalling, ...fences.map((fence) => journal.recall(fence))]);
      recalling = reading;
      pipe(reading, (recalled) => {
        if (!recalled.ok) throw recalled.error;
        if (recalling === reading) recalling = null;
        proceed(fences.map(fenceText));
      });
    },
    recalling: () => recalling,
    forget(fence) {
      const key = fenceText(fence);
      progress.delete(key);
      const abort = uploads.get(key);
      uploads.delete(key);
      // A batch continues while any of its outputs is needed.
      if (abort !== undefined && ![...uploads.values()].includes(abort)) abort.abort();
    },
    close() {
      for (const abort of uploads.values()) abort.abort();
    },
  };
}
