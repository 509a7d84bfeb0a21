import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import { isReplacedBuild } from '#actors/services/environments/resolve-environment.ts';
import { revokedBuilder } from '#actors/services/environments/revoked-builder.ts';
import { REPLACED_BUILD } from '#contract/api/environments.ts';
import type { JobSummary, SuspendedJob } from '#contract/api/live.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { GridError } from '#runtime/errors.ts';

import { endSession } from './sessions/end-session.ts';
import { pauseText } from './advice/pause-text.ts';
import { shardFailure } from './failure-reasons.ts';
import type { JobParts } from './job-parts.ts';
import { createJobSealing } from './job-sealing.ts';
import { createJobStart, needsPreparation } from './job-start.ts';
import type { FailedShard } from './job.protocol.ts';
import { CONTROLS, type Control, isFinal } from './job.state.ts';

const BUILDER_CHECK_MS = 5_000;
const REPLACEMENT_CHECK_MS = 30_000;

/** Moves a job through the states of job.state.ts, and tells placement and the job's children what follows from each. */
export class JobLifecycle {
  /** Reviews and seals the job, or unblocks its merge shard, if its shards allow that. */
  readonly advance: () => void;
  /** Starts a queued job once everything that it needs is there. */
  readonly startIfReady: () => void;
  readonly #parts: JobParts;
  readonly #onEnded: () => void;
  /** The job is an interactive session that waits for its last files, and gets no further attempt. */
  #isEnding = false;

  constructor(parts: JobParts, onEnded: () => void) {
    const { context, args, job, results, trust, quorum } = parts;
    const { services, epoch } = args;
    this.#parts = parts;
    this.#onEnded = onEnded;
    // Transfers to and from buckets end with the actor.
    const stopped = new AbortController();
    if (job.row.spec.buckets !== undefined) context.onStop(() => stopped.abort());
    this.advance = createJobSealing(parts, stopped.signal, {
      onReopened(indexes) {
        for (const index of indexes) results.withdrawn(index);
        results.announce(quorum);
      },
      onResumed: () => {
        this.tellPlacement();
        // The deadline may have passed while the job was sealing.
        this.#watchDeadline();
      },
      onEnded: () => this.#finish(),
    });
    this.startIfReady = createJobStart({
      context,
      services,
      job,
      epoch,
      signal: stopped.signal,
      onBuildCreated: (build) => args.created(build),
      beforeStart: () => trust.update(job.row.spec),
      onChecked: () => {
        results.announce(quorum);
        if (isFinal(job.state)) return this.#finish();
        if (job.state !== 'running') return;
        this.tellPlacement();
        this.advance();
      },
    });
  }

  /** Continues from the stored state. */
  resume(): void {
    const { job } = this.#parts;
    this.startIfReady();
    this.#watchDeadline();
    if (job.row.spec.environment !== undefined) this.#watchBuilder();
    if (job.row.spec.build !== undefined) this.#watchReplacement();
    this.advance();
    // An earlier incarnation may have ended the job without publishing that, and this one stops at once.
    if (isFinal(job.state)) job.flush();
    else job.publish();
  }

  /** Opens or closes the job in placement. Only a running job has shards to place. */
  tellPlacement(): void {
    const { job, args } = this.#parts;
    if (job.state === 'running' && !this.#isEnding) args.placement.open(job.row);
    else args.placement.closed(job.row.id);
  }

  async control(action: Control | 'abandon'): Promise<JobSummary> {
    const { job } = this.#parts;
    if (action === 'abandon') {
      if (this.#isEnding && (await job.move(['running'], 'cancelled', 'it was erased from its machine before its last files arrived')))
        this.#finish();
      return job.summary();
    }
    if (action === 'cancel' && this.#isStartedSession()) {
      await this.#endSession('cancelled', 'no machine delivered the session’s files, so it has only those that were saved before');
      return job.summary();
    }
    if (action === 'pause') job.progress.pause();
    const { from, to: usual } = CONTROLS[action];
    // A job that needs other jobs checks them first.
    const to = usual === 'running' && needsPreparation(job.row.spec) ? 'queued' : usual;
    if (!(await job.move(from, to))) {
      throw new GridError('CONFLICT', `the job is ${job.state}: it cannot ${action} now`, {
        fix: `this is possible while it is ${from.join(' or ')}`,
      });
    }
    this.tellPlacement();
    if (to === 'queued') this.startIfReady();
    if (to === 'running') this.advance();
    const answer = job.summary();
    if (to === 'cancelled') this.#finish();
    return answer;
  }

  /** The job waits for placement's reply, so that no resumption comes between the pause and the suspension. */
  async suspend(): Promise<SuspendedJob> {
    const { job, args } = this.#parts;
    if (job.state !== 'paused') await this.control('pause');
    const counts = await args.placement.suspendJob(job.row, FORWARDED_ASK).catch((cause: unknown) => {
      const message = 'the job is paused, but a coordinator did not answer, so some of its shards may still run';
      throw new GridError('CONFLICT', message, { fix: 'try again', cause });
    });
    return { ...job.summary(), suspension: { ...counts, text: pauseText(job.row.spec, counts) } };
  }

  async setPriority(priority: number): Promise<JobSummary> {
    const { job, args } = this.#parts;
    await args.services.store.setPriority(args.job, args.epoch, priority);
    job.update({ priority });
    this.tellPlacement();
    return job.summary();
  }

  async readOwner(): Promise<void> {
    const { job, args } = this.#parts;
    const { submittedBy, submittedKey } = (await args.services.retrying(() => args.services.store.findJob(args.job))) ?? job.row;
    job.update({ submittedBy, ...(submittedKey !== undefined && { submittedKey }) });
    this.tellPlacement();
  }

  async setTimeLimit(timeLimitSeconds: number): Promise<JobSummary> {
    const { job, args, shards } = this.#parts;
    await args.services.store.setTimeLimit(args.job, args.epoch, timeLimitSeconds);
    job.update({ timeLimitSeconds });
    shards.timeLimitChanged();
    return job.summary();
  }

  async abort(failure: FailedShard): Promise<void> {
    const { job, results, commands, args } = this.#parts;
    results.failed(failure.index);
    const [why] = await Promise.all([shardFailure(commands, failure), args.reports.flush()]);
    if (await job.move(['running', 'paused'], 'failed', why.reason, why.failure)) this.#finish();
  }

  #watchDeadline(): void {
    const { context, job } = this.#parts;
    const { deadlineSeconds } = job.row.spec;
    if (deadlineSeconds === undefined || isFinal(job.state)) return;
    const left = job.row.submittedAt + deadlineSeconds * 1_000 - context.clock.wall();
    const reason = `its deadline passed, ${deadlineSeconds} s after it was submitted`;
    context.after(Math.max(0, left), () => {
      if (!this.#isStartedSession()) return this.end('failed', reason);
      context.pipe(this.#endSession('failed', reason), (result) => {
        if (!result.ok) throw result.error;
      });
    });
  }

  #isStartedSession(): boolean {
    const { job } = this.#parts;
    return policyOf(job.row.spec).savesWork && ['running', 'paused'].includes(job.state) && job.shards.get(0) !== 'pending';
  }

  /** The job is done when its agent has delivered the files, and otherwise ends in this state. */
  async #endSession(state: 'failed' | 'cancelled', reason: string): Promise<void> {
    const { job } = this.#parts;
    if (!this.#isEnding) endSession(this.#parts, () => this.end(state, reason));
    this.#isEnding = true;
    this.tellPlacement();
    // A paused job is not sealed.
    if (job.state === 'paused' && (await job.move(['paused'], 'running'))) this.advance();
  }

  /** Any coordinator may revoke a device, so the store is asked. */
  #watchBuilder(): void {
    const { context, job, args } = this.#parts;
    context.after(BUILDER_CHECK_MS, () =>
      context.pipe(revokedBuilder(args.services.store, job.row), (result) => {
        // If the database is unavailable, the next check asks again.
        if (result.ok && result.value !== null) this.end('failed', result.value);
        this.#watchBuilder();
      }),
    );
  }

  #watchReplacement(): void {
    const { context, job, args } = this.#parts;
    context.every(REPLACEMENT_CHECK_MS, () =>
      context.pipe(isReplacedBuild(args.services.store, job.row), (result) => {
        if (result.ok && result.value) this.end('cancelled', REPLACED_BUILD);
      }),
    );
  }

  /** Ends the job, unless it is being sealed. */
  end(state: 'failed' | 'cancelled', reason: string): void {
    const { context, job } = this.#parts;
    context.pipe(job.move(['queued', 'running', 'paused'], state, reason), (result) => {
      if (!result.ok) throw result.error;
      if (result.value) this.#finish();
    });
  }

  #finish(): void {
    const { context, job, shards } = this.#parts;
    job.flush();
    this.#onEnded();
    // Stopping now would stop the ShardActor before it has stopped the attempts.
    context.watch(shards, () => context.stop());
    shards.ended(job.state === 'done' ? 'superseded' : 'cancelled');
  }
}
