import type { Fence } from '#contract/primitives.ts';

import { expectedMs, WORKING_DAY_MS, HOUR_MS, type MachineEstimate } from './estimates.ts';

/** Asks for a machine that would finish a shard sooner than its group, an attempt with its copies. Only placement knows the machines. */
export interface Wish {
  readonly shardId: number;
  readonly index: number;
  readonly group: number;
  readonly isVerified: boolean;
  readonly fences: readonly Fence[];
  /** The time until the group's own result. */
  readonly finishMs: number;
  /** The run time of a copy on the typical machine; null if the group may have none. */
  readonly copyMs: number | null;
  /** Present if the group is suspended, and may be released for a restart. */
  readonly move?: {
    readonly workMs: number;
    readonly lossMs: number;
    /** The time until the group's likely result. */
    readonly beforeMs: number;
    /** The loss is so small that the shard may also wait for a machine that another job occupies. */
    readonly mayQueue: boolean;
  };
}

/** What a job's ShardActor tells the placement of every coordinator. */
export interface Outlook {
  readonly job: string;
  /** The next outlook may be lost, so this one expires. */
  readonly validMs: number;
  /** The expected time of a shard. */
  readonly workMs: number;
  /** The time that a machine must have left for a shard; 0 if that is unknown, or the job saves checkpoints. */
  readonly neededMs?: number;
  readonly slowness: ReadonlyMap<string, number>;
  readonly tooSlow: readonly string[];
  /** The shards that have lost their progress repeatedly. */
  readonly interrupted: readonly number[];
  readonly wishes: readonly Wish[];
  readonly spares: readonly Fence[];
}

/** The run time that is assumed when a shard's machine is chosen. A long one favours machines without a user. */
export function plannedWorkMs(outlook: Outlook | undefined, index: number): number {
  return Math.max(outlook?.workMs ?? HOUR_MS, outlook?.interrupted.includes(index) === true ? WORKING_DAY_MS : 0);
}

/** Caps a machine's speed at the typical speed. A wrong result takes no time, so speed above the typical machine's earns no copy. */
function withoutAdvantage(machine: MachineEstimate): MachineEstimate {
  return machine.slowness >= 1 ? machine : { ...machine, slowness: 1 };
}

/**
 * Each copy is another chance for a lying device to get the shard. In a verified job, an untrusted device therefore gets a copy only when
 * the shard would otherwise move.
 */
export function isWorthCopy(wish: Wish, machine: MachineEstimate): boolean {
  const { copyMs, finishMs, isVerified } = wish;
  if (isVerified && machine.isTrusted !== true && !isWorthMove(wish, machine)) return false;
  return copyMs !== null && expectedMs(withoutAdvantage(machine), copyMs) < finishMs;
}

/** Whether a restart on this machine would finish sooner. If the machine has a user, the shard may lose as much progress again. */
export function isWorthMove({ move }: Wish, machine: MachineEstimate): boolean {
  return move !== undefined && expectedMs(withoutAdvantage(machine), move.workMs) + (machine.hasUser ? move.lossMs : 0) < move.beforeMs;
}

/**
 * A random one of the machines that would finish a copy first. In a verified job all are equal, so that none can choose whom it votes with.
 */
export function chooseForCopy<T extends MachineEstimate>(wish: Wish, machines: readonly T[], random: number): T | undefined {
  const timeOf = (machine: MachineEstimate): number =>
    wish.isVerified ? 0 : expectedMs(withoutAdvantage(machine), Math.max(wish.copyMs ?? 0, HOUR_MS));
  const worthy = machines.filter((machine) => isWorthCopy(wish, machine));
  const bestMs = worthy.reduce((least, machine) => Math.min(least, timeOf(machine)), Infinity);
  const best = worthy.filter((machine) => timeOf(machine) <= 1.05 * bestMs);
  return best[Math.floor(random * best.length)];
}
