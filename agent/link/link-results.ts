import type { AttemptFailure } from '#agent/attempt/attempt-failure.ts';
import type { FinishedAttempt, OnlyReport } from '#agent/attempt/attempt.protocol.ts';
import { describeShard } from '#agent/bulk/bulk-work.ts';
import { resultRule, type SpeedRule } from '#agent/bulk/speed-rules.ts';
import { DamagedFileError } from '#agent/bundle/file-snapshot.ts';
import type { AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import type { AttemptReportMessage } from '#contract/agent/attempt-report.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';

import { createOutbox, type ResultOutbox } from './outbox.ts';
import type { LinkArgs, UploadTerms } from './link-args.ts';
import type { LinkContext } from './link.protocol.ts';
import type { Uplink } from './uplink.ts';

/** The maximum length of a failure reason, which is sent to the grid and shown to users. */
const REASON_LIMIT = 2_000;
export const CANNOT_WRITE: AttemptFailure = { reason: 'its machine cannot write to its disk', fault: 'machine' };

/**
 * The results of this machine's attempts: being written ──▶ in the journal, and sent by the outbox ──▶ settled.
 *
 * The disk is written in the background, because a large result on a slow one could delay the heartbeat too long.
 */
export class LinkResults {
  readonly outbox: ResultOutbox;
  readonly #context: LinkContext;
  readonly #args: LinkArgs;
  readonly #uplink: Uplink;
  readonly #onEnd: () => void;
  readonly #unwritten = new Map<string, Fence>();
  /** The upload speed of each result. One from an earlier run of the agent has no entry, and yields to the machine's user. */
  readonly #speedRules = new WeakMap<VoteMessage, SpeedRule>();
  /** The fences of the results of interactive sessions. Some may be settled. */
  #interactive: string[] = [];
  readonly #writes = new Set<Promise<unknown>>();
  /** The reports that travel with their votes. Each is sent alone if its vote does not reach the grid in this session, or is refused. */
  readonly #reports = new Map<string, AttemptReportMessage>();

  /** @param onEnd called when a result is settled or lost */
  constructor(context: LinkContext, args: LinkArgs, uplink: Uplink, onEnd: () => void) {
    const { journal, log, upload, uploadBatch } = args;
    this.#context = context;
    this.#args = args;
    this.#uplink = uplink;
    this.#onEnd = onEnd;
    for (const vote of journal.pending()) if (vote.report !== undefined) this.#reports.set(fenceText(vote.fence), reportIn(vote));
    this.outbox = createOutbox({
      journal,
      log,
      upload: ({ file, output }, put, signal, vote) => upload(file, put, this.#termsOf([vote], signal), output),
      uploadBatch: (outputs, put, signal, votes) => uploadBatch(outputs, put, this.#termsOf(votes, signal)),
      now: () => context.clock.now(),
      after: (ms, run) => context.after(ms, run),
      pipe: (work, then) => context.pipe(work, then),
      send: uplink.send,
      isConnected: () => uplink.isConnected,
      outgoing: (vote) => this.#voteToSend(vote),
      refused: (vote, error) => {
        const reason = error.message.slice(0, REASON_LIMIT);
        log.warn({ job: vote.job, shard: vote.shard, fence: fenceText(vote.fence), reason }, 'the object store refused an output');
        this.#reportLost(vote, error instanceof DamagedFileError ? { reason, fault: 'machine' } : { reason, cause: error.failure });
        this.settle(vote.fence);
      },
    });
  }

  /** The fences of the results that are not settled. */
  fences(): Fence[] {
    return [...this.#unwritten.values(), ...this.#args.journal.pending().map(({ fence }) => fence)];
  }

  /** Whether the result of an interactive session is not settled. */
  hasInteractive(): boolean {
    return this.#unsettledInteractive().length > 0;
  }

  #unsettledInteractive(): string[] {
    return this.#interactive.filter((key) => this.fences().some((fence) => fenceText(fence) === key));
  }

  /** @param onMoved called when the attempt's files are no longer needed */
  add({ vote: bare, output, report }: FinishedAttempt, command: AttemptSpec | undefined, onMoved: () => void): void {
    const key = fenceText(bare.fence);
    this.#unwritten.set(key, bare.fence);
    if (command?.isAttended === true) this.#interactive = [...this.#unsettledInteractive(), key];
    if (report !== undefined) this.#reports.set(key, report.message);
    const vote = report === undefined ? bare : withReport(bare, report);
    if (output !== undefined) this.#speedRules.set(vote, resultRule(command));
    const written = this.#write(vote, output);
    this.#writes.add(written);
    this.#context.pipe(written, (settled) => {
      this.#writes.delete(written);
      this.#unwritten.delete(key);
      if (!settled.ok) throw settled.error;
      onMoved();
      if (settled.value === 'kept') return this.outbox.added(vote);
      if (settled.value === 'failed') this.#reportLost(vote, CANNOT_WRITE);
      this.#onEnd();
    });
  }

  /** Discards a result that the grid no longer needs, unless it is ready to be sent. Returns whether it did. */
  stop(fence: Fence): boolean {
    const key = fenceText(fence);
    const isUnwritten = this.#unwritten.delete(key);
    if (!isUnwritten && !this.outbox.needsUpload(fence)) return false;
    this.#reportAlone(key);
    if (!isUnwritten) this.settle(fence);
    return true;
  }

  /** Removes a vote that was accepted, refused or is no longer needed. */
  settle(fence: Fence, isAccepted = false): void {
    const how = this.outbox.needsUpload(fence) ? 'discard' : isAccepted ? 'acknowledge' : 'settle';
    this.outbox.forget(fence);
    // The grid stores no report of a vote that it refuses.
    if (isAccepted) this.#reports.delete(fenceText(fence));
    else this.#reportAlone(fenceText(fence));
    this.#context.pipe(this.#args.journal[how](fence), (removed) => {
      if (!removed.ok) throw removed.error;
      this.#onEnd();
    });
  }

  /** A new session has none of the old one's state, so every unsettled vote is sent again. */
  restart(): void {
    this.outbox.restart();
    for (const key of this.#reports.keys()) this.#reportAlone(key);
  }

  /** Resolves when the results that are being written now are in the journal, or lost. */
  written(): Promise<unknown> {
    return Promise.allSettled(this.#writes);
  }

  /** Gives up the unsettled results of these jobs, with their reports. */
  drop(jobs: ReadonlySet<string>, failure: AttemptFailure): void {
    for (const vote of this.#args.journal.pending()) {
      if (!jobs.has(vote.job)) continue;
      this.#reports.delete(fenceText(vote.fence));
      this.#reportLost(vote, failure);
      this.settle(vote.fence);
    }
  }

  async close(): Promise<void> {
    this.outbox.close();
    await this.written();
  }

  async #write(vote: VoteMessage, output: string | undefined): Promise<'kept' | 'failed' | 'stopped'> {
    const { journal, log } = this.#args;
    const key = fenceText(vote.fence);
    try {
      await journal.add(vote, output, (evicted) => {
        this.outbox.forget(evicted.fence);
        this.#reportLost(evicted, { reason: 'its machine had no space left for pending results', fault: 'machine' });
      });
    } catch (error) {
      // On a full disk only this result is lost. The other attempts continue.
      log.error({ fence: key, error }, 'a vote cannot be written');
      return 'failed';
    }
    if (this.#unwritten.has(key)) return 'kept';
    await journal.discard(vote.fence);
    return 'stopped';
  }

  /** The votes belong to one job, and so have the same speed rule. */
  #termsOf(votes: readonly VoteMessage[], signal: AbortSignal): UploadTerms {
    const [first] = votes;
    if (first === undefined) return { signal };
    const what = `the result of ${describeShard(first)}${votes.length > 1 ? ` and ${votes.length - 1} more` : ''}`;
    const fences = votes.map(({ fence }) => fence);
    const pace = this.#args.bulk?.pace(what, this.#speedRules.get(first) ?? resultRule(), fences);
    return { signal, pace };
  }

  #voteToSend({ report, ...vote }: VoteMessage): VoteMessage {
    const unsent = this.#reports.get(fenceText(vote.fence));
    if (unsent === undefined || report === undefined) return vote;
    return { ...vote, report: { ...report, ...(unsent.record && { record: unsent.record }) } };
  }

  #reportLost(vote: VoteMessage, failure: AttemptFailure): void {
    this.#reportAlone(fenceText(vote.fence));
    this.#uplink.failed(vote, failure);
  }

  #reportAlone(key: string): void {
    const report = this.#reports.get(key);
    this.#reports.delete(key);
    if (report !== undefined) this.#uplink.report(report);
  }
}

/** The vote for the journal. Its report has no `record`, which is large and is added when the vote is sent. */
function withReport(vote: VoteMessage, { message, stdoutIsOutput }: OnlyReport): VoteMessage {
  const { type: _type, fence: _fence, record: _record, ...whole } = message;
  const logs = whole.logs.filter(({ stream }) => stream !== 'stdout' || !stdoutIsOutput);
  return { ...vote, report: { ...whole, logs, ...(logs.length < whole.logs.length && { stdoutIsOutput: true }) } };
}

/** The report of a vote from the journal. It lacks a stdout that was too large for the vote, which remains the shard's result. */
function reportIn({ fence, bytes, report = { logs: [] } }: VoteMessage): AttemptReportMessage {
  const { stdoutIsOutput, logs, ...rest } = report;
  const stdout = stdoutIsOutput && bytes?.length ? [{ stream: 'stdout' as const, offset: 0, bytes }] : [];
  return { type: 'attemptReport', fence, logs: [...stdout, ...logs], ...rest };
}
