import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import { withSample } from '#actors/services/scheduling/durations.ts';
import { HOUR_MS, MINUTE_MS } from '#actors/services/scheduling/estimates.ts';
import { allowsCopies, isInteractive, isSuspendedTooLong } from '#actors/services/scheduling/job-rules.ts';
import { type Plan, planJob, type PlannedAttempt } from '#actors/services/scheduling/plan.ts';
import { resultTimeoutMs } from '#contract/agent/agent-link.ts';
import { transferAllowanceMs } from '#contract/data/job-sizes.ts';
import { OFFER_AGAIN_MS } from '#contract/data/uploads.ts';
import { REPLACED } from '#contract/exec/entered.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import type { Context, Timer } from '#runtime/actor/actor.ts';
import { OVERTAKEN } from '#store/history.ts';
import { isVerified, quorumOf } from '#contract/jobs/spec/trust.ts';

import type { EndArgs } from './end-committer.ts';
import type { LiveAttempts } from './live-attempts.ts';
import type { ShardProtocol } from './shard.protocol.ts';
import { type LiveAttempt, progressMs, ranMs, shifted, suspendedMs } from './shard.state.ts';

/** The attempts are reviewed within `soonMs` of an event. Otherwise the interval grows with their age, from `minMs` to `maxMs`. */
export const REVIEW = { soonMs: 500, minMs: 1_000, maxMs: 5 * MINUTE_MS };
const AGE_TO_INTERVAL_RATIO = 20;
/** Placement uses an outlook for this many review intervals. */
const OUTLOOK_VALID_INTERVALS = 3;
/** A shard keeps losing its progress if it has lost this much, this often. */
const LOSING = { ms: 3_000, times: 2 };

export interface PacerArgs extends EndArgs {
  readonly placement: Pick<GridPlacement, 'outlook' | 'adopted'>;
  /** The number of shards that have an attempt or need one. */
  readonly openShards: () => number;
  readonly isPaused: () => boolean;
  /** In seconds. */
  readonly changedTimeLimit?: () => number | undefined;
  readonly isReplaced?: (fence: LiveAttempt['fence']) => boolean;
}

interface Effects {
  /** The attempt has exceeded its deadline. Another one is leased, and this one may still vote. */
  suspect(attempt: LiveAttempt): void;
  release(attempt: LiveAttempt, reason: string): void;
}

/** What has happened to an unfinished shard. It is not stored, so a restarted job learns it again. */
interface ShardHistory {
  /** The progress of its best checkpoint. */
  savedMs: number;
  /** The progress that each attempt lost, by its fence number. */
  readonly losses: Map<number, number>;
  /** The shard's last lost attempt had been displaced by other work. */
  madeRoom?: boolean | undefined;
  hasFailedCopy?: true;
  /** A failure after a suspension was already retried without being counted. */
  hadFreeRetry?: true;
}

/** Measures a job's attempts, reviews them with `planJob`, and sends the outcome to placement and to the job. */
export class JobPacer {
  /** The groups (an attempt with its copies) that have gained the attempt of a reconnected device since the last review. */
  readonly enlargedGroups = new Set<number>();
  readonly #context: Context<typeof ShardProtocol>;
  readonly #args: PacerArgs;
  readonly #attempts: LiveAttempts;
  readonly #effects: Effects;
  readonly #submittedDeadlineMs: number;
  readonly #samples = new Map<string, number[]>();
  /** The run times of the votes on unfinished shards. */
  readonly #votes = new Map<number, { readonly device: string; readonly ms: number }[]>();
  readonly #histories = new Map<number, ShardHistory>();
  #wasPaused = false;
  #next: { readonly timer: Timer; readonly isSoon: boolean } | undefined;

  constructor(context: Context<typeof ShardProtocol>, args: PacerArgs, attempts: LiveAttempts, effects: Effects) {
    const { spec } = args.job;
    this.#submittedDeadlineMs = resultTimeoutMs(spec.limits, spec.worker) + transferAllowanceMs(spec);
    this.#context = context;
    this.#args = args;
    this.#attempts = attempts;
    this.#effects = effects;
  }

  /** The agent enforces the time limit. This one covers an agent that sends heartbeats but never reports a result. */
  get deadlineMs(): number {
    const { job, changedTimeLimit } = this.#args;
    return this.#submittedDeadlineMs + 1_000 * Math.max(0, (changedTimeLimit?.() ?? 0) - job.spec.limits.timeoutSeconds);
  }

  changed(): void {
    if (this.#next?.isSoon !== true) this.#schedule(REVIEW.soonMs, true);
  }

  historyOf(index: number): ShardHistory {
    const history = this.#histories.get(index) ?? { savedMs: 0, losses: new Map() };
    this.#histories.set(index, history);
    return history;
  }

  /** The devices of a verified job do not share their checkpoints. */
  readonly savedMs = (index: number): number => (isVerified(this.#args.job.spec) ? 0 : (this.#histories.get(index)?.savedMs ?? 0));

  saved(attempt: LiveAttempt): void {
    const history = this.historyOf(attempt.index);
    attempt.checkpointMs = ranMs(attempt.clock, this.#context.clock.now());
    history.savedMs = Math.max(history.savedMs, progressMs(attempt, this.#context.clock.now()));
  }

  /** The attempt's output waits for room in the store. That time counts neither towards its deadline nor as a sample, and needs no copy. */
  outputWaits(attempt: LiveAttempt): void {
    attempt.unstoredMs = ranMs(attempt.clock, this.#context.clock.now());
  }

  voted(attempt: LiveAttempt): void {
    const { index, stored } = attempt;
    if (stored === undefined || attempt.unstoredMs !== undefined) return;
    this.#votes.set(index, [
      ...(this.#votes.get(index) ?? []),
      { device: stored.device, ms: progressMs(attempt, this.#context.clock.now()) },
    ]);
  }

  /** The attempt ends without a result or a failure. If it is only silent, its device may still return with it (`adopted`). */
  interrupted(attempt: LiveAttempt): void {
    const now = this.#context.clock.now();
    const { index, fence } = attempt;
    const keptMs = Math.max(this.savedMs(index), ...this.#attempts.copiesOf(attempt).map((copy) => progressMs(copy, now)));
    const lostMs = progressMs(attempt, now) - keptMs;
    if (lostMs < LOSING.ms) return;
    this.historyOf(index).losses.set(fence.seq, lostMs);
    this.historyOf(index).madeRoom = attempt.clock.suspension?.isDisplaced;
  }

  adopted({ index, fence }: LiveAttempt): void {
    this.#histories.get(index)?.losses.delete(fence.seq);
  }

  /**
   * Records the run times of a closed shard. If a shard has more votes than its quorum, the quickest are not used as samples, because they
   * may have been outvoted.
   */
  closed(index: number): void {
    const votes = this.#votes.get(index)?.sort((a, b) => b.ms - a.ms) ?? [];
    for (const { device, ms } of votes.slice(0, quorumOf(this.#args.job.spec)))
      this.#samples.set(device, withSample(this.#samples.get(device), ms));
    this.#votes.delete(index);
    this.#histories.delete(index);
  }

  #schedule(ms: number, isSoon: boolean): void {
    this.#next?.timer.cancel();
    this.#next = { timer: this.#context.after(ms, () => this.#review()), isSoon };
  }

  #review(): void {
    const now = this.#context.clock.now();
    const { spec } = this.#args.job;
    const planned: PlannedAttempt[] = [];
    let deadlineInMs = Infinity;
    let oldestMs = 0;
    let waitedMs = Infinity;
    for (const attempt of this.#attempts.all()) {
      const { fence, index, hasUser, clock, stored, state } = attempt;
      const ran = ranMs(clock, now);
      const suspended = suspendedMs(clock, now);
      // Suspensions up to the end of the job's pause do not count towards the limit on suspensions.
      if (this.#wasPaused || this.#args.isPaused()) attempt.excusedMs = suspended;
      const countedMs = suspended - (attempt.excusedMs ?? 0);
      const currentMs = Math.min(now - clock.since, countedMs);
      const suspension = clock.suspension && { ...shifted(clock.suspension, clock.since - now), waitedMs: currentMs };
      if (state !== 'leased') continue;
      const deadlineMs = this.deadlineMs + (attempt.unstoredMs === undefined ? 0 : attempt.unstoredMs + OFFER_AGAIN_MS);
      if (ran >= deadlineMs) this.#effects.suspect(attempt);
      else if (isSuspendedTooLong(suspension?.waitedMs ?? 0, countedMs, ran))
        this.#effects.release(attempt, 'it was suspended for too long');
      else {
        deadlineInMs = Math.min(deadlineInMs, suspension === undefined ? deadlineMs - ran : REVIEW.maxMs);
        oldestMs = Math.max(oldestMs, ran + suspended);
        waitedMs = Math.min(waitedMs, suspension?.waitedMs ?? Infinity);
        if (stored !== undefined && attempt.unstoredMs === undefined)
          planned.push({ ...stored, fence, index, hasUser, progressMs: progressMs(attempt, now), suspension });
      }
    }
    this.#wasPaused = this.#args.isPaused();
    const intervalMs = Math.max(
      REVIEW.minMs,
      Math.min(oldestMs / AGE_TO_INTERVAL_RATIO, this.#wasPaused ? Infinity : waitedMs / 2, REVIEW.maxMs),
    );
    if (policyOf(spec).isAttended) this.#keepOneSessionAttempt();
    else if (!isInteractive(spec)) this.#plan(planned, planned.length === 0 ? Infinity : OUTLOOK_VALID_INTERVALS * intervalMs);
    this.#next?.timer.cancel();
    this.#next = undefined;
    this.enlargedGroups.clear();
    if (deadlineInMs < Infinity) this.#schedule(Math.min(intervalMs, Math.ceil(deadlineInMs)), false);
  }

  /**
   * An interactive session is neither copied nor moved. If its lost machine returns, the attempt that its user worked in last continues.
   */
  #keepOneSessionAttempt(): void {
    const attempts = this.#attempts.all().toSorted((a, b) => a.fence.seq - b.fence.seq);
    const leased = attempts.filter(({ state, stored }) => state === 'leased' && stored !== undefined);
    const kept = leased.find(({ fence }) => this.#args.isReplaced?.(fence) !== true);
    for (const attempt of leased) if (attempt !== kept) this.#effects.release(attempt, REPLACED);
  }

  #plan(attempts: readonly PlannedAttempt[], validMs: number): void {
    const { job, openShards } = this.#args;
    const waiting = Math.max(0, openShards() - new Set(attempts.map(({ index }) => index)).size);
    const plan = planJob({
      attempts,
      samples: this.#samples,
      adopted: this.enlargedGroups,
      waiting,
      isVerified: isVerified(job.spec),
      maxParallel: job.spec.maxParallel ?? Infinity,
      mayCopy: (index) => allowsCopies(job.spec) && this.#histories.get(index)?.hasFailedCopy !== true,
      savedMs: this.savedMs,
    });
    for (const attempt of plan.surplus.flatMap(({ fence }) => this.#attempts.get(fence) ?? [])) this.#effects.release(attempt, OVERTAKEN);
    this.#publish(plan, attempts, { validMs, waiting });
  }

  /** The lifetime that a machine must have left. After two losses a shard needs a tenth more, or it would restart on equal machines. */
  #neededMs(typicalMs: number | null, attempts: readonly PlannedAttempt[]): number {
    const { job, openShards } = this.#args;
    if (job.spec.checkpoint !== undefined && !isVerified(job.spec)) return 0;
    const lost = Array.from(
      this.#histories.values(),
      ({ losses }) => Math.max(0, ...losses.values()) * (losses.size >= LOSING.times ? 1.1 : 1),
    );
    // One long shard must not keep the others from a machine.
    const leastLostMs = lost.length > 0 && (typicalMs === null || lost.length >= openShards()) ? lost.reduce((a, b) => Math.min(a, b)) : 0;
    return Math.max(leastLostMs, typicalMs ?? attempts.reduce((most, attempt) => Math.max(most, attempt.progressMs), 0));
  }

  #publish(plan: Plan, attempts: readonly PlannedAttempt[], { validMs, waiting }: { validMs: number; waiting: number }): void {
    const { job, placement, owner } = this.#args;
    const { typicalMs, slowness, wishes, spares, suspended, atLeastMs } = plan;
    const losing = [...this.#histories].filter(([, { losses }]) => losses.size >= LOSING.times);
    placement.outlook({
      job: job.id,
      validMs: Math.min(validMs, 24 * HOUR_MS),
      workMs: typicalMs ?? attempts.reduce((most, attempt) => Math.max(most, attempt.progressMs), HOUR_MS),
      neededMs: this.#neededMs(typicalMs, attempts),
      slowness,
      tooSlow: plan.tooSlow,
      interrupted: losing.map(([index]) => index),
      wishes,
      spares: spares.map(({ fence }) => fence),
    });
    const [first] = losing.map(([index, { losses, madeRoom }]) => ({
      index,
      madeRoom,
      times: losses.size,
      lostMs: [...losses.values()].reduce((a, b) => a + b),
    }));
    owner.paced({ waiting, suspended, attempts: new Set(attempts.map(({ fence }) => fence.seq)), atLeastMs, losing: first });
  }
}
