import { AddressError, TransferError } from '#agent/bundle/transfer.ts';
import type { FromAgent, VoteMessage } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence, type SignedRequest } from '#contract/primitives.ts';
import type { Settled, Timer } from '#runtime/actor/actor.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Journal } from './journal.ts';
import { inBatches } from './vote-batches.ts';

/** What was not settled for this long is sent again: its answer may have been lost with its reader. */
const RESEND_MS = 60_000;

/** Votes of one batch that reach the journal within this go out in one message. */
const GATHER_MS = 10;

export interface OutboxOptions {
  readonly journal: Journal;
  readonly log: Log;
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
  /** Runs work of the session's actor, and goes on in it. */
  readonly pipe: <T>(work: Promise<T>, then: (result: Settled<T>) => void) => void;
  /** False: the link takes nothing now. */
  readonly send: (message: FromAgent) => boolean;
  readonly isConnected: () => boolean;
  readonly upload: (file: string, put: SignedRequest, signal: AbortSignal) => Promise<void>;
  /** The store will never take its output. */
  readonly refused: (vote: VoteMessage, reason: string) => void;
}

/** Brings results that are on the disk to the grid. */
export interface Outbox {
  /** Sends what is due. */
  send(): void;
  /** A vote was written. The others of its batch may be about to be. */
  added(vote: VoteMessage): void;
  /** A new session of the grid knows nothing of what the old one carried. */
  beginAnew(): void;
  /** The grid has sent a batch of commands in this session, so it knows batches of votes. */
  takesBatches(): void;
  /** The grid's leave to store the output of this vote; null: it has it already. */
  upload(fence: Fence, put: SignedRequest | null): void;
  /** Whether the grid has yet to get the output of a vote that waits here. */
  owes(fence: Fence): boolean;
  /** The grid has no record of these votes: those that were sent or acknowledged go again. */
  recall(fences: readonly Fence[]): void;
  /** Null unless recalled votes are being read from the disk. What is piped to it runs when they have been sent. */
  recalling(): Promise<unknown> | null;
  /** The vote is settled, or nobody wants it. */
  forget(fence: Fence): void;
  close(): void;
}

/**
 * in the journal ──(output too large for its vote: offered ──▶ uploading ──▶ stored)──▶ sent ──▶ settled
 *
 * Only the journal outlives the agent, and after a restart each output is offered again: of what it has, the grid wants no upload.
 */
export function createOutbox({ journal, log, now, after, pipe, send, isConnected, upload, refused }: OutboxOptions): Outbox {
  /** When each was offered or sent in this session; the others go as soon as the link takes them. */
  const sent = new Map<string, number>();
  const uploads = new Map<string, AbortController>();
  /** Outputs that the grid has. */
  const stored = new Set<string>();
  /** Outputs whose last address was not taken. */
  const unaddressed = new Set<string>();
  let batches = false;
  let gathering: Timer | null = null;
  let recalling: Promise<unknown> | null = null;

  function owes(fence: Fence): boolean {
    return journal.outputOf(fence) !== null && !stored.has(fenceText(fence));
  }

  function isDue({ fence }: VoteMessage): boolean {
    const at = sent.get(fenceText(fence));
    return !uploads.has(fenceText(fence)) && (at === undefined || now() - at >= RESEND_MS);
  }

  function sendDue(): void {
    const due = journal.pending().filter(isDue);
    const owed = due.filter(({ fence }) => owes(fence));
    const votes = due.filter(({ fence }) => !owes(fence));
    const offers = owed.map(({ fence, job, shard, output }) => {
      return { message: { type: 'offer' as const, fence, job, shard, output }, fences: [fence] };
    });
    const parcels = batches ? inBatches(votes) : votes.map((vote) => ({ message: vote, fences: [vote.fence] }));
    for (const { message, fences } of [...offers, ...parcels]) {
      if (!send(message)) return;
      for (const fence of fences) sent.set(fenceText(fence), now());
    }
  }

  function hasIt(key: string): void {
    stored.add(key);
    sent.delete(key);
    if (isConnected()) sendDue();
  }

  return {
    send: sendDue,
    added(vote) {
      if (!batches || vote.batch === undefined) return sendDue();
      gathering ??= after(GATHER_MS, () => {
        gathering = null;
        if (isConnected()) sendDue();
      });
    },
    beginAnew() {
      batches = false;
      sent.clear();
    },
    takesBatches: () => void (batches = true),
    upload(fence, put) {
      const key = fenceText(fence);
      const file = journal.outputOf(fence);
      if (file === null || uploads.has(key) || stored.has(key)) return;
      if (put === null) return hasIt(key);
      const abort = new AbortController();
      uploads.set(key, abort);
      pipe(upload(file, put, abort.signal), (result) => {
        if (abort.signal.aborted) return;
        uploads.delete(key);
        if (result.ok) return hasIt(key);
        const vote = journal.pending().find((one) => fenceText(one.fence) === key);
        const { error } = result;
        // A machine may have slept until the address was too old. The next one is new: who does not take that either takes none.
        const mayHaveExpired = error instanceof AddressError && !unaddressed.has(key);
        if (error instanceof TransferError && !mayHaveExpired && vote !== undefined) return refused(vote, error.message);
        if (mayHaveExpired) unaddressed.add(key);
        else unaddressed.delete(key);
        // A minute after the last offer it is offered again.
        log.warn({ fence: key, error }, 'an output is not stored yet');
      });
    },
    owes,
    recall(fences) {
      const reading = Promise.all([recalling, ...fences.map((fence) => journal.recall(fence))]);
      recalling = reading;
      pipe(reading, (recalled) => {
        if (!recalled.ok) throw recalled.error;
        if (recalling === reading) recalling = null;
        for (const fence of fences) sent.delete(fenceText(fence));
        if (isConnected()) sendDue();
      });
    },
    recalling: () => recalling,
    forget(fence) {
      const key = fenceText(fence);
      sent.delete(key);
      stored.delete(key);
      unaddressed.delete(key);
      uploads.get(key)?.abort();
      uploads.delete(key);
    },
    close() {
      for (const abort of uploads.values()) abort.abort();
    },
  };
}
