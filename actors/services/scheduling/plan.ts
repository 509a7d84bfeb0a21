import type { Fence } from '#contract/primitives.ts';

import { type Durations, durationsOf, OVERDUE, type Samples } from './durations.ts';
import { expectedMs, WORKING_DAY_MS, MINUTE_MS, type ReportedSuspension, waitMs, YOUNG_MS } from './estimates.ts';
import type { Wish } from './wishes.ts';

/**
 * Decides what a job's interrupted and slow shards need. It works on groups: an attempt with its copies. The member with the most progress
 * leads, and the others are spare. A running leader is never stopped on an estimate, because its shard may simply be a long one.
 */

/** An attempt that has been suspended for this long may get a copy on another machine. */
const COPY_AFTER_MS = 3_000;
/** After a suspension of this length a shard may move: it starts again on another machine, and loses its unsaved progress. */
const MOVE_AFTER_MS = 2 * MINUTE_MS;
/** A suspended shard competes with other jobs for a machine once it has waited this many times the progress that it would lose. */
const REQUEUE_WAIT_FACTOR = 10;
/** A copy of a running attempt must be expected to save this share of the remaining time, and this much more. */
const MIN_COPY_GAIN = { share: 0.2, ms: 15_000 };
const MAX_GROUP_SIZE = 4;
const MAX_WISHES_PER_PLAN = 256;

export interface PlannedAttempt {
  readonly fence: Fence;
  readonly index: number;
  readonly shardId: number;
  /** Identifies the group: the sequence number of its original attempt's fence. */
  readonly group: number;
  readonly device: string;
  /** Someone uses the machine, so the attempt may be suspended for them. */
  readonly hasUser: boolean;
  /** The attempt's run time, including the time before the checkpoint from which it resumed. */
  readonly progressMs: number;
  readonly suspension?: (ReportedSuspension & { readonly waitedMs: number }) | undefined;
}

export interface JobView {
  readonly attempts: readonly PlannedAttempt[];
  readonly samples: Samples;
  /** The number of shards that need an attempt and have none. */
  readonly waiting: number;
  readonly isVerified: boolean;
  readonly maxParallel: number;
  /**
   * The groups that have just gained a member, because a device reconnected with an attempt that had been replaced. No quota was checked
   * for that attempt, so only the best member of such a group continues.
   */
  readonly adopted: ReadonlySet<number>;
  readonly mayCopy: (index: number) => boolean;
  /** The progress with which another attempt of the shard would start. */
  readonly savedMs: (index: number) => number;
}

export interface Plan extends Durations {
  /** The attempts to release, because another member of their group continues. */
  readonly surplus: readonly PlannedAttempt[];
  /** The attempts that give way to other work, those with the least progress first. */
  readonly spares: readonly PlannedAttempt[];
  /** The requests for copies and moves. That of the shard that would finish last comes first. */
  readonly wishes: readonly Wish[];
  /** The devices that should get none of the waiting shards. */
  readonly tooSlow: readonly string[];
  /** The number of shards of which no attempt runs. */
  readonly suspended: number;
  /** The least time until the started shards have finished; null if one waits for a user or is overdue. */
  readonly atLeastMs: number | null;
}

interface Member extends PlannedAttempt {
  readonly isOverdue: boolean;
  /** The run time that the attempt still needs. */
  readonly leftMs: number;
  /** The time until the attempt's result, with the worst-case estimate for the rest of its suspension. */
  readonly finishMs: number;
}

interface Group {
  readonly leader: Member;
  /** The attempts in descending order of progress, so the leader is first. */
  members: readonly Member[];
  /** The shard's expected time on the typical machine. */
  readonly workMs: number;
}

export function planJob(view: JobView): Plan {
  const durations = durationsOf(view.samples, view.attempts);
  const groups = [...Map.groupBy(view.attempts, ({ group }) => group).values()].flatMap((own) => groupFrom(own, durations) ?? []);
  const attemptsLeft = view.maxParallel - view.attempts.length;
  const surplus = new Set(groups.flatMap((group) => surplusOf(group, view, attemptsLeft > 0)));
  for (const member of duplicatesOf(groups, view)) surplus.add(member);
  const spares = groups.flatMap(({ members }) => members.filter((one) => !surplus.has(one)).slice(1));
  spares.sort((a, b) => a.progressMs - b.progressMs);
  // The attempts of reconnected devices may exceed `maxParallel`. Spare attempts end until the waiting shards fit within it.
  for (const spare of spares.splice(0, Math.max(0, view.waiting - attemptsLeft - surplus.size))) surplus.add(spare);
  for (const group of groups) group.members = group.members.filter((one) => !surplus.has(one));
  const hasRoom = attemptsLeft + surplus.size > view.waiting;
  const wishes = groups.flatMap((group) => wishOf(group, view, hasRoom) ?? []).sort((a, b) => b.finishMs - a.finishMs);
  const atLeastMs = groups.reduce((most, { members }) => Math.max(most, Math.min(...members.map(knownFinishMs))), 0);
  const stopped = groups.filter(({ members }) => members.every(isSuspended));
  return {
    ...durations,
    surplus: [...surplus],
    spares,
    wishes: [...new Map(wishes.slice(0, MAX_WISHES_PER_PLAN).map((wish) => [wish.shardId, wish])).values()],
    tooSlow: view.isVerified ? [] : tooSlowFor(view, groups, durations),
    suspended: new Set(stopped.map(({ leader }) => leader.index)).size,
    atLeastMs: atLeastMs === Infinity ? null : durations.typicalMs === null ? 0 : atLeastMs,
  };
}

function isSuspended({ suspension }: PlannedAttempt): boolean {
  return suspension !== undefined;
}

function knownFinishMs({ suspension, isOverdue, leftMs }: Member): number {
  if (suspension !== undefined) return (suspension.endsInMs ?? Infinity) + leftMs;
  return isOverdue && leftMs > MIN_COPY_GAIN.ms ? Infinity : leftMs;
}

/** Estimates the times of a group. An attempt that is overdue, or has no typical time, is expected to run as long again as it has. */
function groupFrom(attempts: readonly PlannedAttempt[], { typicalMs, slowness }: Durations): Group | undefined {
  // On a machine of unknown speed, the original (`fence.seq === group`) counts its full run time and a copy only half.
  const doneMs = ({ progressMs, device, fence, group }: PlannedAttempt): number =>
    progressMs / (slowness.get(device) ?? (fence.seq === group ? 1 : 2));
  const byProgress = attempts.toSorted((a, b) => doneMs(b) - doneMs(a) || a.fence.seq - b.fence.seq);
  const workMs = typicalMs ?? 2 * Math.max(...attempts.map(({ progressMs }) => progressMs));
  const members = byProgress.map((attempt): Member => {
    const { device, hasUser, progressMs, suspension } = attempt;
    const totalMs = workMs * (slowness.get(device) ?? 1);
    const isOverdue = progressMs > OVERDUE * totalMs;
    const leftMs = isOverdue ? progressMs : Math.max(0, totalMs - progressMs);
    const expectedWaitMs = suspension === undefined ? 0 : waitMs(suspension, suspension.waitedMs, 'possible');
    return { ...attempt, isOverdue, leftMs, finishMs: expectedWaitMs + expectedMs({ slowness: 1, hasUser }, leftMs) };
  });
  return members[0] && { leader: members[0], members, workMs };
}

/** The members that the group no longer needs. `hasRoom`: `maxParallel` allows another attempt. */
function surplusOf({ leader, members }: Group, view: JobView, hasRoom: boolean): readonly Member[] {
  if (members.length === 1) return [];
  if (view.adopted.has(leader.group) || !view.mayCopy(leader.index)) {
    const byProgress = members.toSorted((a, b) => b.progressMs - a.progressMs);
    return (byProgress.slice(0, 1).some(isSuspended) ? members.toSorted((a, b) => a.finishMs - b.finishMs) : byProgress).slice(1);
  }
  // A running leader may yet be suspended for a whole working day if its machine has a user.
  const latestMs = leader.finishMs + (leader.hasUser && !isSuspended(leader) ? WORKING_DAY_MS : 0);
  const tooFarBehind = members.slice(1).filter(({ leftMs, progressMs }) => leftMs > latestMs && progressMs <= leader.progressMs);
  const needsRoomForCopy = members.every(isSuspended) && (members.length >= MAX_GROUP_SIZE || !hasRoom);
  return tooFarBehind.length === 0 && needsRoomForCopy ? members.slice(-1) : tooFarBehind;
}

/**
 * When suspended attempts resume, several members of a group run at once. Returns those that are behind, at most one for each group that
 * has long been suspended and needs a machine.
 */
function duplicatesOf(groups: readonly Group[], { isVerified, mayCopy }: JobView): readonly Member[] {
  const hasWaited = ({ suspension }: Member): boolean => (suspension?.waitedMs ?? 0) >= MOVE_AFTER_MS;
  const stalled = groups.filter(({ leader, members }) => members.every(hasWaited) && mayCopy(leader.index));
  if (isVerified || stalled.length === 0) return [];
  const trailing = groups.flatMap(({ members }) => {
    const [first, ...others] = members.filter((one) => !isSuspended(one));
    return others.filter(({ finishMs, progressMs }) => first !== undefined && finishMs >= first.finishMs && progressMs <= first.progressMs);
  });
  return trailing.sort((a, b) => a.progressMs - b.progressMs).slice(0, stalled.length);
}

function wishOf({ members, workMs }: Group, view: JobView, hasRoom: boolean): Wish | undefined {
  const [leader] = members;
  if (leader === undefined) return undefined;
  const { index, shardId, group, progressMs, suspension } = leader;
  const savedMs = Math.min(view.savedMs(index), progressMs);
  const copyMs = Math.max(0, workMs - savedMs);
  const running = members.filter((one) => !isSuspended(one));
  if (running.length > 1 || running.some(({ leftMs }) => copyMs >= (1 - MIN_COPY_GAIN.share) * leftMs - MIN_COPY_GAIN.ms)) return undefined;
  const waitedMs = Math.min(...members.map((one) => one.suspension?.waitedMs ?? Infinity));
  const finishMs = Math.min(...members.map((one) => one.finishMs));
  const mayCopy = waitedMs >= COPY_AFTER_MS && hasRoom && members.length < MAX_GROUP_SIZE && view.mayCopy(index) && copyMs < finishMs;
  const wish = {
    shardId,
    index,
    group,
    fences: members.map(({ fence }) => fence),
    finishMs,
    copyMs: mayCopy ? copyMs : null,
    isVerified: view.isVerified,
  };
  if (running.length > 0 || suspension === undefined || waitedMs < (suspension.endsInMs === undefined ? MOVE_AFTER_MS : COPY_AFTER_MS))
    return mayCopy ? wish : undefined;
  const lossMs = progressMs - savedMs;
  const expectedWaitMs = waitMs(suspension, waitedMs, 'likely');
  const move = {
    // The lost time counts in full, because the shard may be long rather than its machine slow.
    workMs: lossMs + leader.leftMs,
    lossMs,
    beforeMs: expectedWaitMs + expectedMs({ slowness: 1, hasUser: leader.hasUser }, leader.leftMs),
    mayQueue:
      view.waiting === 0 && expectedWaitMs >= REQUEUE_WAIT_FACTOR * lossMs && (suspension.isDisplaced !== true || lossMs < YOUNG_MS),
  };
  return { ...wish, move };
}

/** The devices that would still run one shard when the others have finished all of them. A single measurement is not enough. */
function tooSlowFor({ waiting, samples }: JobView, groups: readonly Group[], { slowness }: Durations): string[] {
  const onTime = groups.filter(({ leader }) => !leader.isOverdue && !isSuspended(leader) && (slowness.get(leader.device) ?? 1) < OVERDUE);
  if (onTime.length === 0) return [];
  // In typical shard times: what the attempts on time need for the waiting shards, plus two for their current ones and a margin.
  const maxSlowness = 2 + waiting / onTime.length;
  return [...slowness].flatMap(([device, factor]) => (factor > maxSlowness && (samples.get(device)?.length ?? 0) > 1 ? device : []));
}
