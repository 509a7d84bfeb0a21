import { mapTexts, plainFailure } from '#contract/jobs/failure-words.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { AttemptState, ShardState } from '#contract/jobs/job-states.ts';
import type { Fence, ObjectRef } from '#contract/primitives.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';

import { DISPLACED, NOT_NEEDED, RECLAIMED } from '../history.ts';
import { partitionOf } from './partition.ts';
import { applyUpdate, type ReputationUnderChange } from './reputation-rules.ts';
import { storableText } from './storable-text.ts';
import type { Decided, ReputationRow, VoteRow } from '../rows.ts';
import type { Change, ReputationUpdates, Outcome } from '../changes.ts';
import { type CountedAttempt, type Result, type Stop, stopOf } from './usage-rules.ts';
import { adoptionOf, type GroupedAttempt, groupOf, isCovered, othersInGroup, setSuspended } from './attempt-rules.ts';

/**
 * The effect of each change on a shard and its attempts. Both stores run this code, PostgreSQL with the shards' rows locked.
 *
 * A shard starts as `pending` (the merge shard as `blocked`, until the map shards are done), with `wanted` equal to its quorum. A claim
 * lowers `wanted` by what it leases and makes the shard `leased`. The first vote makes it `voting`, an accepting vote `provisional`, and
 * sealing the job `sealed`. It becomes `failed` when too many of its attempts have failed. There is one backward transition: in a job that
 * uses reputation, a provisional shard returns to `voting` for an audit, or because its voters have lost reputation.
 *
 * Invariant while a shard is open (pending, leased, voting): wanted + groups with a leased attempt + counted votes >= quorum. A group is
 * an attempt with its copies (attempt-rules.ts).
 *
 * An attempt starts as `leased` and ends as `voted`, `refused`, `failed` or `released`. A lost session makes it `suspect`, which raises the
 * shard's `wanted` by one, only once whatever follows. An `expired` attempt has timed out but may still vote. The vote of a suspect or
 * expired attempt counts, and the replacement attempt is still needed unless that vote accepts the shard. A refused vote ends its attempt,
 * and the shard needs another one. A suspect or expired attempt whose device returns with it is adopted: it becomes `leased` again.
 */

/** A shard while changes are applied to it. */
export interface ShardUnderChange {
  readonly id: number;
  readonly job: string;
  readonly index: number;
  state: ShardState;
  /** The number of attempts that still have to be leased. */
  wanted: number;
  failures: number;
  output: ObjectRef | null;
  /** Only a trusted device may run the shard. */
  coreOnly: boolean;
  decided?: Decided | undefined;
  retryAt?: number | undefined;
  /** The shard's new memory limit. The stored one is not loaded here, so undefined leaves it unchanged. */
  memoryMiB?: number | undefined;
}

/** An attempt while changes are applied to it. */
export interface AttemptUnderChange extends CountedAttempt, GroupedAttempt {
  readonly shardId: number;
  endedAt: number | null;
  reason: string | null;
  /** Set by these changes. A stored failure is not read, and stays. */
  failure?: ShardFailure | undefined;
  /** What these changes did to it that counts as usage. A result takes precedence. */
  result?: Result;
  stop?: Stop | undefined;
  /** The attempt was adopted, so the usage that was counted for it before these changes is reversed. */
  reversed?: CountedAttempt['counted'];
}

/** The rows that a batch of changes may read or write. The store that creates the working set writes back what was touched. */
export interface WorkingSet {
  shard(id: number): ShardUnderChange | undefined;
  attempt(fence: Fence): AttemptUnderChange | undefined;
  attemptsOf(shardId: number): readonly AttemptUnderChange[];
  /** Devices whose votes count for the shard. */
  voters(shardId: number): ReadonlySet<string>;
  /** Marks the rows as changed. */
  touch(shard: ShardUnderChange, attempt: AttemptUnderChange | null): void;
  /** The device's reputation for the program, to be updated in place. Creates one if there is none. */
  reputation(device: string, app: string, at: number): ReputationUnderChange;
  /** Records that a trusted device must check the shard, or what it found. */
  audit(shard: ShardUnderChange, change: { opened: 'audit' | 'dispute'; at: number } | { wrong: readonly string[] }): void;
  /** Stores a vote. A repeated refusal (same fence, signature and time) is stored once. */
  record(vote: VoteRow): void;
}

/** The states in which a shard accepts votes and may need attempts. */
export const OPEN_SHARD_STATES: readonly ShardState[] = ['pending', 'leased', 'voting'];
/** The states of shards when a job that continued past failures is sealed. Its merge shard stays blocked. */
export const FINISHED_SHARD_STATES: readonly ShardState[] = ['provisional', 'failed', 'blocked'];
/** The open states of shards that have been leased. A pending shard has no attempt. */
export const STARTED_SHARD_STATES: readonly ShardState[] = ['leased', 'voting'];
/** States in which an attempt may still vote. */
export const VOTING_ATTEMPT_STATES: readonly AttemptState[] = ['leased', 'suspect', 'expired'];
/** The `retryAt` of a shard that waits for a ruling on its doubted failures, those that their machines may have caused. */
export const DEFERRED = Number.MAX_SAFE_INTEGER;
const UNKNOWN: Outcome = { applied: false, shardState: null, failures: 0 };

/** Applies one change atomically. */
export function applyChange(workingSet: WorkingSet, change: Change): Outcome {
  switch (change.type) {
    case 'vote':
      return applyVote(workingSet, change);
    case 'refuse':
      return applyRefusal(workingSet, change);
    case 'end':
      return change.revision === undefined ? applyEnd(workingSet, change) : applyRevision(workingSet, change, change.revision.maxFailures);
    case 'rule':
      return applyRuling(workingSet, change);
    case 'hold':
      return applyHold(workingSet, change);
    case 'reopen':
      return applyReopening(workingSet, change);
    case 'accept':
      return applyAcceptance(workingSet, change);
  }
}

type VoteChange = Extract<Change, { type: 'vote' }>;
type RefuseChange = Extract<Change, { type: 'refuse' }>;
type EndChange = Extract<Change, { type: 'end' }>;
type RuleChange = Extract<Change, { type: 'rule' }>;
type HoldChange = Extract<Change, { type: 'hold' }>;
type ReopenChange = Extract<Change, { type: 'reopen' }>;
type AcceptChange = Extract<Change, { type: 'accept' }>;

function applyVote(workingSet: WorkingSet, change: VoteChange): Outcome {
  const { vote, decision } = change;
  const found = findAttempt(workingSet, change.partition, vote.fence);
  if (!found || !matchesVote(found, vote)) return UNKNOWN;
  const { shard, attempt } = found;
  if (attempt.state === 'voted') return outcome(true, shard);
  const voters = workingSet.voters(shard.id);
  if (!mayVote(attempt) || !isOpen(shard) || voters.has(attempt.device)) return outcome(false, shard);
  // The decision depends on earlier votes that the database has lost.
  if (voters.size < (change.restsOn ?? 0)) return { ...outcome(false, shard), forgotten: true };

  const ofShard = workingSet.attemptsOf(shard.id);
  // A device could otherwise fall silent and return until an accomplice replaces it, and then vote beside that one.
  const needsAdoption = attempt.state !== 'leased' && !shard.coreOnly && othersInGroup(attempt, ofShard).length > 0;
  if (needsAdoption && !adopt(workingSet, found, vote.at)) return outcome(false, shard);
  for (const other of othersInGroup(attempt, ofShard).filter(mayVote)) {
    if (other.state === 'leased') other.stop = stopOf(other, vote.at, true);
    endAttempt(other, 'released', NOT_NEEDED, vote.at);
    workingSet.touch(shard, other);
  }
  endAttempt(attempt, 'voted', null, vote.at);
  attempt.result = { at: vote.at, seconds: change.seconds, shards: 1 };
  if (decision === 'accept') {
    shard.state = 'provisional';
    shard.wanted = 0;
    shard.output = change.accepted ?? vote.output;
    if (shard.coreOnly)
      workingSet.audit(shard, { wrong: change.reputationUpdates?.updates.flatMap((l) => (isPenalty(l) ? [l.device] : [])) ?? [] });
    shard.coreOnly = false;
  } else {
    shard.state = 'voting';
    if (decision === 'another' || decision === 'core') shard.wanted += 1;
    if (decision === 'core' && !shard.coreOnly) {
      shard.coreOnly = true;
      workingSet.audit(shard, { opened: 'dispute', at: vote.at });
    }
  }
  workingSet.touch(shard, attempt);
  workingSet.record({ ...vote, index: shard.index, refusal: null });
  if (change.reputationUpdates === undefined) return outcome(true, shard);
  return { ...outcome(true, shard), reputations: applyUpdates(workingSet, change.reputationUpdates, vote.at) };
}

function isPenalty(update: ReputationUpdates['updates'][number]): boolean {
  return update.kind === 'strike' || update.kind === 'quarantine';
}

/** Returns copies, because later changes of the batch modify the same rows. */
function applyUpdates(workingSet: WorkingSet, { app, updates }: ReputationUpdates, at: number): readonly ReputationRow[] {
  const touched = new Map<string, ReputationUnderChange>();
  for (const update of updates) {
    const reputation = touched.get(update.device) ?? workingSet.reputation(update.device, app, at);
    applyUpdate(reputation, update, at);
    touched.set(update.device, reputation);
  }
  return Array.from(touched.values(), (reputation) => ({ ...reputation }));
}

/** Reopens an accepted shard unless its job is sealed. A shard that is still voting can be escalated to a trusted device. */
function applyReopening(workingSet: WorkingSet, { partition, job, shardId, core, at }: ReopenChange): Outcome {
  const shard = workingSet.shard(shardId);
  if (shard === undefined || shard.job !== job || partitionOf(job) !== partition) return UNKNOWN;
  if (shard.state !== 'provisional' && shard.state !== 'voting') return outcome(false, shard);
  shard.state = 'voting';
  shard.output = null;
  shard.wanted = Math.max(shard.wanted, 1);
  if (core !== null && !shard.coreOnly) workingSet.audit(shard, { opened: core, at });
  shard.coreOnly = core !== null;
  workingSet.touch(shard, null);
  return outcome(true, shard);
}

/** An open audit of the shard stays open, because no trusted device has checked it. */
function applyAcceptance(workingSet: WorkingSet, { partition, job, shardId, output, restsOn }: AcceptChange): Outcome {
  const shard = workingSet.shard(shardId);
  if (shard === undefined || shard.job !== job || partitionOf(job) !== partition) return UNKNOWN;
  if (shard.state === 'provisional' && shard.output?.sha256 === output.sha256) return outcome(true, shard);
  if (shard.state !== 'voting') return outcome(false, shard);
  if (workingSet.voters(shardId).size < restsOn) return { ...outcome(false, shard), forgotten: true };
  shard.state = 'provisional';
  shard.wanted = 0;
  shard.output = output;
  shard.coreOnly = false;
  workingSet.touch(shard, null);
  return outcome(true, shard);
}

function applyRefusal(workingSet: WorkingSet, change: RefuseChange): Outcome {
  const vote = { ...change.vote, refusal: storableText(change.vote.refusal ?? 'refused') };
  const found = findAttempt(workingSet, change.partition, vote.fence);
  // A device can send any fence, so only the attempt's own device can end it.
  const ends = found !== undefined && matchesVote(found, vote) && mayVote(found.attempt);
  if (ends && change.isLate === true && isOpen(found.shard)) return { ...outcome(false, found.shard), forgotten: true };
  workingSet.record(vote);
  if (!found) return { ...UNKNOWN, applied: true };
  const { shard, attempt } = found;
  if (ends) {
    if (isOpen(shard)) requestReplacement(workingSet, found);
    if (attempt.state === 'leased') attempt.stop = stopOf(attempt, vote.at, false);
    endAttempt(attempt, 'refused', vote.refusal, vote.at);
    workingSet.touch(shard, attempt);
  }
  return outcome(true, shard);
}

function applyEnd(workingSet: WorkingSet, change: EndChange): Outcome {
  const found = findAttempt(workingSet, change.partition, change.fence);
  if (!found) return UNKNOWN;
  const { shard, attempt } = found;
  const live = attempt.state === 'leased' || attempt.state === 'suspect';
  if (!live || attempt.state === change.state) return outcome(false, shard, attempt.doubt === 'doubted');

  if (isOpen(shard)) {
    requestReplacement(workingSet, found);
    if (change.nextLimitMiB !== undefined) shard.memoryMiB = change.nextLimitMiB;
    if (change.state === 'failed') {
      shard.failures += 1;
      if (change.pause !== undefined) shard.retryAt = change.at + retryDelayMs(shard.failures, change.pause);
      // In the same commit, so that no claim starts a further attempt.
      if (change.deferShardAt === undefined) failIfAtLimit(shard, change.failShardAt);
      else {
        attempt.doubt = 'doubted';
        if (shard.failures >= change.deferShardAt) shard.retryAt = DEFERRED;
      }
    }
  }
  const { at, seconds, checkpointMs } = change;
  // A reclaimed attempt was taken back before it started, so it has no usage.
  if (attempt.state === 'leased' && change.reason !== RECLAIMED)
    attempt.stop = { ...stopOf(attempt, at, change.state !== 'failed'), seconds, checkpointMs };
  if (attempt.state === 'leased') attempt.replacedAfter = Math.max(...workingSet.attemptsOf(shard.id).map(({ fence }) => fence.seq));
  if (attempt.state === 'suspect' && change.state === 'failed' && seconds !== undefined) attempt.result = { at, seconds, shards: 0 };
  if (change.state === 'failed') attempt.failure = storedFailure(change);
  endAttempt(attempt, change.state, storableText(change.reason), at);
  workingSet.touch(shard, attempt);
  return outcome(true, shard, attempt.doubt === 'doubted');
}

function storedFailure({ reason, failure = plainFailure(reason) }: EndChange): ShardFailure {
  return mapTexts(failure, storableText);
}

/** For a shard that still waits for more memory after an attempt: changes its memory limit, or uses up its allowed failures. */
function applyRevision(workingSet: WorkingSet, change: EndChange, maxFailures: number): Outcome {
  const found = findAttempt(workingSet, change.partition, change.fence);
  if (!found) return UNKNOWN;
  const { shard, attempt } = found;
  if (!isOpen(shard) || shard.wanted === 0) return outcome(false, shard);
  shard.memoryMiB = change.nextLimitMiB;
  if (change.state === 'failed') {
    shard.failures = Math.max(shard.failures, maxFailures);
    failIfAtLimit(shard, change.failShardAt);
    Object.assign(attempt, { state: change.state, reason: change.reason, failure: storedFailure(change) });
  }
  workingSet.touch(shard, attempt);
  return outcome(true, shard);
}

function applyRuling(workingSet: WorkingSet, { partition, fence, ruling, failShardAt }: RuleChange): Outcome {
  const found = findAttempt(workingSet, partition, fence);
  if (!found) return UNKNOWN;
  const { shard, attempt } = found;
  const hasDoubts = (): boolean => workingSet.attemptsOf(shard.id).some(({ doubt }) => doubt === 'doubted');
  if (attempt.doubt !== 'doubted' || shard.state === 'sealed') return outcome(false, shard, hasDoubts());
  if (ruling === 'uphold') attempt.doubt = undefined;
  if (ruling === 'overrule') {
    attempt.doubt = 'overruled';
    shard.failures -= 1;
  }
  if (shard.retryAt === DEFERRED && (ruling === 'check' || !hasDoubts())) shard.retryAt = undefined;
  if (isOpen(shard) && !hasDoubts()) failIfAtLimit(shard, failShardAt);
  workingSet.touch(shard, attempt);
  return outcome(true, shard, hasDoubts());
}

function failIfAtLimit(shard: ShardUnderChange, failures = Number.POSITIVE_INFINITY): void {
  if (shard.failures < failures) return;
  shard.state = 'failed';
  shard.wanted = 0;
}

/** The attempt is about to end without a counted vote. */
function requestReplacement(workingSet: WorkingSet, { shard, attempt }: ShardAndAttempt): void {
  if (attempt.state === 'leased' && !isCovered(attempt, workingSet.attemptsOf(shard.id))) shard.wanted += 1;
}

/** The device reports that it still has the attempt, running or suspended. */
function applyHold(workingSet: WorkingSet, { partition, fence, isSuspended, isDisplaced, at, ranMs }: HoldChange): Outcome {
  const found = findAttempt(workingSet, partition, fence);
  if (!found) return UNKNOWN;
  const { shard, attempt } = found;
  const isHeld = isOpen(shard) && mayVote(attempt) && (attempt.state === 'leased' || adopt(workingSet, found, at, ranMs));
  const reason = isDisplaced === true ? DISPLACED : null;
  if (isHeld && (isSuspended !== (attempt.suspendedAt !== undefined) || reason !== attempt.reason)) {
    attempt.reason = reason;
    setSuspended(attempt, isSuspended, at);
    workingSet.touch(shard, attempt);
  }
  const attempts = workingSet.attemptsOf(shard.id).filter(mayVote);
  return { ...outcome(isHeld, shard), attempts: attempts.map((one) => ({ ...one })) };
}

/** Makes a suspect or expired attempt `leased` again, if `adoptionOf` allows it. Time not covered by `ranMs` may count as suspended. */
function adopt(workingSet: WorkingSet, { shard, attempt }: ShardAndAttempt, at: number, ranMs = 0): boolean {
  const adoption = adoptionOf(attempt, workingSet.attemptsOf(shard.id), shard);
  if (adoption === null) return false;
  if (adoption === 'wanted') shard.wanted -= 1;
  for (const copy of adoption === 'wanted' ? [] : adoption) {
    copy.copyOf = groupOf(attempt);
    workingSet.touch(shard, copy);
  }
  attempt.suspendedAt = attempt.endedAt ?? attempt.suspendedAt;
  const before = attempt.suspendedMs ?? 0;
  setSuspended(attempt, false, at);
  attempt.suspendedMs = Math.max(before, Math.min(attempt.suspendedMs ?? 0, at - attempt.leasedAt - ranMs));
  attempt.reversed ??= attempt.counted ?? { usedMs: 0, lostMs: 0 };
  Object.assign(attempt, { state: 'leased', reason: null, endedAt: null, stop: undefined, counted: undefined });
  workingSet.touch(shard, attempt);
  return true;
}

/** The jobs of the attempts that were adopted, and so count towards their quotas again. */
export function adoptingJobs(workingSet: WorkingSet, touched: ReadonlySet<AttemptUnderChange>): string[] {
  return [...touched].flatMap(({ reversed, shardId }) => (reversed && workingSet.shard(shardId)?.job) ?? []);
}

function retryDelayMs(failures: number, { firstMs, maxMs }: { readonly firstMs: number; readonly maxMs: number }): number {
  return Math.round(backoffMs(failures, { minMs: firstMs, maxMs }));
}

interface ShardAndAttempt {
  readonly shard: ShardUnderChange;
  readonly attempt: AttemptUnderChange;
}

/** The attempt of this fence and its shard. A shard of another partition is not found, because the caller may not change it. */
function findAttempt(workingSet: WorkingSet, partition: number, fence: Fence): ShardAndAttempt | undefined {
  const attempt = workingSet.attempt(fence);
  const shard = attempt && workingSet.shard(attempt.shardId);
  return shard && partitionOf(shard.job) === partition ? { shard, attempt } : undefined;
}

function matchesVote({ shard, attempt }: ShardAndAttempt, vote: VoteRow): boolean {
  return attempt.device === vote.device && shard.id === vote.shardId && shard.job === vote.job;
}

function endAttempt(attempt: AttemptUnderChange, state: AttemptState, reason: string | null, at: number): void {
  setSuspended(attempt, state === 'suspect', at);
  attempt.state = state;
  attempt.reason = reason;
  attempt.endedAt = state === 'suspect' ? null : at;
}

function isOpen(shard: ShardUnderChange): boolean {
  return OPEN_SHARD_STATES.includes(shard.state);
}

function mayVote(attempt: AttemptUnderChange): boolean {
  return VOTING_ATTEMPT_STATES.includes(attempt.state);
}

function outcome(applied: boolean, shard: ShardUnderChange, isDoubted = false): Outcome {
  return { applied, shardState: shard.state, failures: shard.failures, ...(isDoubted && { isDoubted }) };
}
