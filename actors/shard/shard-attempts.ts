import type { AttemptEvent, AttemptReport, PlacedLease } from '#actors/job/job-events.protocol.ts';
import { allowsRepetition, followsSuspension, yieldsToModels } from '#actors/services/scheduling/job-rules.ts';
import { headlineOf, quoteNote } from '#contract/jobs/failure-words.ts';
import { MAX_FAILURE_TEXT } from '#contract/jobs/failure.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import type { Fence } from '#contract/primitives.ts';
import type { Context, Timer } from '#runtime/actor/actor.ts';
import type { Outcome } from '#store/changes.ts';
import { GAVE_WAY, NOT_NEEDED } from '#store/history.ts';
import { groupOf, suspendedUntil } from '#store/rules/attempt-rules.ts';
import { OPEN_SHARD_STATES } from '#store/rules/shard-rules.ts';
import { isHandedOver } from '#store/stale-epoch.ts';

import type { CheckpointServices } from './checkpoint-registry.ts';
import { createEndCommitter } from './end-committer.ts';
import { JobPacer, type PacerArgs } from './job-pacer.ts';
import { LiveAttempts } from './live-attempts.ts';
import { createMemoryGrowth, type GrowthArgs, type Reported } from './memory-growth.ts';
import { ShardCheckpoints } from './shard-checkpoints.ts';
import type { ShardProtocol } from './shard.protocol.ts';
import { clockAfter, type EndState, type LiveAttempt, moves, ranMs, suspendedMs } from './shard.state.ts';

export interface AttemptsArgs extends PacerArgs {
  readonly services: CheckpointServices & GrowthArgs['services'];
  readonly placement: PacerArgs['placement'] & GrowthArgs['placement'];
}

type AttemptId = Pick<LiveAttempt, 'index' | 'fence'>;

/** Applies the transitions of shard.state.ts to a job's attempts, and commits them. */
export class ShardAttempts {
  readonly live: LiveAttempts;
  readonly checkpoints: ShardCheckpoints;
  readonly pacer: JobPacer;
  readonly #context: Context<typeof ShardProtocol>;
  readonly #args: AttemptsArgs;
  /** The fence numbers of the attempts whose release waits for a checkpoint. The session of a stopping agent may end meanwhile. */
  readonly #releasing = new Set<number>();
  /** By fence number: the timers that delay the expiry of an interactive session's attempt, in case its machine returns. */
  readonly #expiries = new Map<number, Timer>();
  readonly #growth: ReturnType<typeof createMemoryGrowth>;
  readonly #commitEnd: ReturnType<typeof createEndCommitter>;

  constructor(context: Context<typeof ShardProtocol>, args: AttemptsArgs) {
    this.#context = context;
    this.#args = args;
    this.#commitEnd = createEndCommitter(context, args, (index) => this.closeShard(index));
    this.#growth = createMemoryGrowth(context, args, (...end) => this.end(...end), this.#commitEnd);
    this.live = new LiveAttempts(
      (device, ended) => context.watch(device, ended),
      // A session's leases end with it, whatever the cause.
      (attempt) => this.end(attempt, 'expired', 'the session of the device ended'),
    );
    this.checkpoints = new ShardCheckpoints(context, args, this.live);
    this.pacer = new JobPacer(context, args, this.live, {
      suspect: (attempt) => this.end(attempt, 'suspect', 'no result within the time limit'),
      release: (attempt, reason) => this.release([attempt], reason),
    });
  }

  leased({ lease, device, hasUser = false }: PlacedLease): void {
    const { index, fence, shardId } = lease;
    const stored = { shardId, device: lease.device, group: groupOf(lease) };
    const clock = { since: this.#context.clock.now(), ranMs: 0, suspendedMs: 0 };
    this.#add({ index, fence, device, hasUser, state: 'leased', stored, savedMs: this.pacer.savedMs(index), clock });
  }

  /** Devices hold these attempts. Each may be unknown here or silent, or may have been suspended or resumed. */
  held(reports: readonly AttemptReport[]): void {
    const { services, job, epoch, placement } = this.#args;
    const at = this.#context.clock.wall();
    const change = { type: 'hold', partition: job.partition, epoch, at } as const;
    const changes = reports
      .filter((report) => this.#applyReport(report))
      .map(({ attempt: { fence }, suspension, ranMs: ran }) => {
        return { ...change, fence, isSuspended: suspension !== undefined, isDisplaced: suspension?.isDisplaced, ranMs: ran };
      });
    const committed = changes.length === 0 ? Promise.resolve([]) : services.commitQueue.submitUnbounded(changes, { soon: true });
    this.#context.pipe(committed, (result) => {
      if (!result.ok) {
        if (isHandedOver(result.error)) return this.#context.stop();
        throw result.error;
      }
      for (const [n, outcome] of result.value.entries()) if (changes[n] !== undefined) this.#applyCommitOutcome(changes[n].fence, outcome);
      if (changes.length > 0) this.#args.owner.disturbed();
      for (const device of new Set(reports.flatMap(({ session, isRoutine }) => (isRoutine === true ? [] : session.device))))
        placement.adopted({ job: job.id, device });
    });
  }

  /** An event of the attempt's session. */
  reported({ index, fence, event, reason, sessionEpoch = Infinity, ...reported }: AttemptEvent): void {
    const { spec } = this.#args.job;
    const attempt = this.live.get(fence);
    if (sessionEpoch < (attempt?.sessionEpoch ?? 0)) return;
    // The attempt is probably still running, so no second one starts before its session has ended. Callers wait for a
    // deployment, though, and only one of its attempts can commit.
    if (event === 'suspect' && (hasEffects(spec) || policyOf(spec).returnMs !== null) && spec.deployment === undefined) return;
    // Viewers read failures, and the agent cannot mask the secrets of the job's sources.
    if (spec.fromSecrets === true && reported.failure?.quote !== undefined) {
      const { quote: _quote, ...failure } = reported.failure;
      reported.failure = failure;
      reason = headlineOf(failure);
    }
    if (event === 'failed' && attempt !== undefined) return this.#failed(attempt, reason, reported);
    // An agent that releases an attempt may just have sent a checkpoint. Store it first, so that the next lease finds it.
    const checkpointsStored = event === 'released' ? this.checkpoints.of(fence)?.idle() : undefined;
    if (checkpointsStored === undefined) return this.end({ index, fence }, event, reason, reported);
    this.#releasing.add(fence.seq);
    this.#context.pipe(checkpointsStored, () => {
      this.#releasing.delete(fence.seq);
      this.end({ index, fence }, event, reason, reported);
    });
  }

  end({ index, fence }: AttemptId, state: EndState, reason: string, reported: Reported = {}): void {
    const attempt = this.live.get(fence);
    if (state === 'expired' && this.#releasing.has(fence.seq)) return;
    if (attempt !== undefined && !moves(attempt, state)) return;
    if (attempt?.state === 'leased' && state !== 'failed' && reported.nextLimitMiB === undefined) this.pacer.interrupted(attempt);
    if (state === 'expired') this.live.forget(fence);
    else if (state !== 'suspect') this.#forget(fence);
    else if (attempt !== undefined) Object.assign(attempt, { state, clock: clockAfter(attempt.clock, {}, this.#context.clock.now()) });
    this.pacer.changed();
    const end = { ...reported, index, fence, state, reason, checkpointMs: attempt?.checkpointMs };
    const returnMs = policyOf(this.#args.job.spec).returnMs ?? 0;
    if (state !== 'expired' || returnMs === 0) return this.#commitEnd(end);
    const expiry = this.#expiries.get(fence.seq) ?? this.#context.after(returnMs, () => this.#commitEnd(end));
    this.#expiries.set(fence.seq, expiry);
  }

  /** The slots become free only when the shard can be leased again, or less urgent work would take them. */
  release(attempts: readonly LiveAttempt[], reason: string, then?: () => void): void {
    for (const attempt of attempts) this.end(attempt, 'released', reason);
    this.#context.pipe(this.#args.services.commitQueue.answered(), () => {
      for (const attempt of attempts) this.stop(attempt);
      then?.();
    });
  }

  /** Placement acts on an outlook, which may be out of date by now. */
  recall(fences: readonly Fence[], why: 'spare' | 'move'): void {
    const attempts = fences.flatMap((fence) => this.live.get(fence) ?? []);
    if (why === 'spare')
      this.release(
        attempts.filter((attempt) => this.#leasedCopies(attempt).length > 0),
        GAVE_WAY,
      );
    else if (attempts.every((attempt) => [attempt, ...this.live.copiesOf(attempt)].every(({ clock }) => clock.suspension !== undefined)))
      this.release(attempts, 'it was suspended, and another machine is likely to finish its shard sooner');
  }

  /** The commit of a vote has also ended the attempt's copies. */
  voted(fence: Fence): void {
    const attempt = this.live.get(fence);
    if (attempt === undefined) return;
    for (const copy of this.live.copiesOf(attempt)) this.stop(copy);
    this.pacer.voted(attempt);
    this.#forget(fence);
  }

  closeShard(index: number): void {
    for (const attempt of this.live.of(index)) this.supersede(attempt);
    this.checkpoints.forgetShard(index);
    this.pacer.closed(index);
  }

  /** Stops an attempt that is no longer needed. A leased attempt is released in the store, or it would later look like a stray lease. */
  supersede(attempt: LiveAttempt): void {
    this.stop(attempt);
    if (attempt.state === 'leased') this.end(attempt, 'released', NOT_NEEDED);
  }

  /** Stops an attempt on its device, and commits nothing. */
  stop({ device, fence }: LiveAttempt, reason: 'superseded' | 'cancelled' = 'superseded'): void {
    device.stopAttempt({ partition: this.#args.job.partition, epoch: this.#args.epoch, fence, reason });
    this.#forget(fence);
  }

  #add(attempt: LiveAttempt): void {
    this.#expiries.get(attempt.fence.seq)?.cancel();
    this.#expiries.delete(attempt.fence.seq);
    this.live.add(attempt);
    this.checkpoints.open([attempt]);
    this.pacer.changed();
  }

  #forget(fence: Fence): void {
    this.checkpoints.forget(fence);
    this.live.forget(fence);
    this.pacer.changed();
  }

  #leasedCopies(attempt: LiveAttempt): LiveAttempt[] {
    return this.live.copiesOf(attempt).filter(({ state }) => state === 'leased');
  }

  /** Returns whether the store has to learn of the report. */
  #applyReport({ attempt: { index, fence }, device, session: { sessionEpoch }, hasUser, suspension, isRoutine }: AttemptReport): boolean {
    const now = this.#context.clock.now();
    const known = this.live.get(fence);
    if (sessionEpoch < (known?.sessionEpoch ?? 0)) return false;
    const clock = clockAfter(known?.clock ?? { since: now, ranMs: 0, suspendedMs: 0 }, suspension, now);
    const hasSameSuspension = !known?.clock.suspension === !suspension && known?.clock.suspension?.isDisplaced === suspension?.isDisplaced;
    if (isRoutine === true && known?.state === 'leased' && hasSameSuspension) {
      known.clock = clock;
      return false;
    }
    const state = known?.state === 'suspect' && ranMs(clock, now) >= this.pacer.deadlineMs ? 'suspect' : 'leased';
    const wasDisplaced = known?.wasDisplaced === true || suspension?.isDisplaced === true;
    this.#add({ savedMs: 0, ...known, index, fence, device, sessionEpoch, hasUser, state, clock, wasDisplaced });
    if (suspension && !known?.clock.suspension) this.checkpoints.of(fence)?.suspended(this.#context.clock.wall());
    return state === 'leased';
  }

  #applyCommitOutcome(fence: Fence, { applied, shardState, attempts = [] }: Outcome): void {
    const attempt = this.live.get(fence);
    const own = attempts.find((row) => row.fence.seq === fence.seq);
    if (attempt === undefined) return;
    // The stop of an attempt that has ended may have been lost.
    if (own === undefined || shardState === null || !OPEN_SHARD_STATES.includes(shardState)) return this.supersede(attempt);
    if (applied) this.pacer.adopted(attempt);
    else attempt.state = 'suspect';
    if (attempt.stored === undefined) {
      const { clock } = this.#context;
      const at = clock.wall();
      const since = clock.now();
      const ranOf = (row: typeof own): number => Math.max(0, (row.endedAt ?? at) - row.leasedAt - suspendedUntil(row, at));
      attempt.clock = { ...attempt.clock, since, ranMs: ranOf(own), suspendedMs: suspendedUntil(own, at) };
      // The progress of checkpoints is not stored. A copy has probably resumed where its original was suspended.
      const original = attempts.find((row) => row.fence.seq === own.copyOf && row.suspendedAt !== undefined);
      if (original !== undefined && this.#args.job.spec.checkpoint !== undefined) attempt.savedMs = ranOf(original);
    }
    attempt.stored = { shardId: own.shardId, device: own.device, group: groupOf(own) };
    for (const row of attempts) {
      const member = this.live.get(row.fence);
      if (member?.stored === undefined || member.stored.group === groupOf(row)) continue;
      member.stored = { ...member.stored, group: groupOf(row) };
      this.pacer.enlargedGroups.add(groupOf(row));
    }
    this.pacer.changed();
  }

  /** Handles a failed attempt. A copy must not fail a shard whose original continues, and a suspension is not the program's fault. */
  #failed(attempt: LiveAttempt, reason: string, reported: Reported): void {
    const now = this.#context.clock.now();
    const { clock, index } = attempt;
    if (this.#leasedCopies(attempt).some(({ fence }) => fence.seq < attempt.fence.seq)) {
      this.pacer.historyOf(index).hasFailedCopy = true;
      return this.end(attempt, 'released', `it was a spare copy, and failed: ${reason}`, reported);
    }
    if (this.#growth.failed(attempt, reported)) return;
    const suspended = suspendedMs(clock, now);
    if (!followsSuspension(suspended, now - clock.since)) return this.end(attempt, 'failed', reason, reported);
    const history = this.pacer.historyOf(index);
    const note = ` (it had been suspended for ${Math.round(suspended / 1_000)} s, which a program’s own timeout may count)`;
    const { failure: given } = reported;
    const failure = given && { ...given, message: given.message.slice(0, MAX_FAILURE_TEXT - note.length).toWellFormed() + note };
    const explained = failure === undefined ? reason + note : headlineOf(failure) + quoteNote(failure);
    const { spec } = this.#args.job;
    const isRetryUncounted =
      attempt.wasDisplaced === true
        ? allowsRepetition(spec) || yieldsToModels(spec)
        : history.hadFreeRetry !== true && allowsRepetition(spec);
    if (attempt.wasDisplaced !== true) history.hadFreeRetry = true;
    this.end(attempt, isRetryUncounted ? 'released' : 'failed', explained, { ...reported, ...(failure && { failure }) });
  }
}
