import { isMeteredOut, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';

/**
 * How long work will take on a machine. No estimate uses the past presence of a user, which the grid does not keep. All times are in ms.
 * The rules in this folder are pure functions (decision 0091). job-pacer.ts, outlooks.ts and spare-copies.ts decide when to apply them.
 */

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
/** The assumed worst case for how long a user stays at a machine. */
export const WORKING_DAY_MS = 8 * HOUR_MS;
/** An attempt with less unsaved work than this may lose it to make room. */
export const YOUNG_MS = 5 * MINUTE_MS;
/** On a machine with a user, suspensions are expected to lengthen long work by this fraction. */
const USER_DELAY_FRACTION = 0.3;

export interface MachineEstimate {
  /** The machine's time for a shard of the job, divided by the typical machine's. */
  readonly slowness: number;
  readonly hasUser: boolean;
  readonly isTrusted?: boolean;
  /** The time until the machine has room. */
  readonly busyMs?: number;
  /** The next period outside the hours in which the machine may work. */
  readonly closing?: { readonly inMs: number; readonly forMs: number } | undefined;
}

export function hasUser({ owner }: Pick<Vitals, 'owner'>): boolean {
  return owner !== 'unwatched';
}

/** @param at wall clock */
export function machineOf(vitals: Vitals, slowness: number, at: number): MachineEstimate {
  // A machine that shuts down at `endsAt` counts as closed for as long as it has left, because that much work would be repeated.
  const { endsAt, closes = endsAt === undefined ? undefined : { at: endsAt, until: endsAt + (endsAt - at) } } = vitals;
  const closing = closes && { inMs: closes.at - at, forMs: Math.max(0, closes.until - closes.at) };
  return { slowness, hasUser: hasUser(vitals), closing };
}

/** The time until the machine has done what takes the typical machine `workMs` without interruptions. */
export function expectedMs(machine: MachineEstimate, workMs: number): number {
  const { slowness, closing, busyMs = 0 } = machine;
  const runMs = workMs * slowness;
  const userMs = machine.hasUser ? USER_DELAY_FRACTION * runMs * Math.min(1, runMs / (WORKING_DAY_MS / 2)) : 0;
  return busyMs + runMs + userMs + (closing !== undefined && runMs > closing.inMs ? closing.forMs : 0);
}

/** The part of a machine's score for its expected time: 0 for a typical server, and -1 for twice as long. Short work hardly counts. */
export function speedScore(machine: MachineEstimate, workMs: number): number {
  const overheadMs = 5_000;
  return Math.min(1, -Math.log2((expectedMs(machine, workMs) + overheadMs) / (workMs + overheadMs)));
}

/** A suspension, as its device's session reports it. */
export interface ReportedSuspension {
  /** The attempt does not wait for a user: the machine is cooling down, or the attempt is displaced. */
  readonly isBrief?: boolean | undefined;
  readonly isDisplaced?: boolean | undefined;
  /** The time until the machine's hours begin. */
  readonly endsInMs?: number | undefined;
}

/** @param at wall clock */
export function suspensionOf(vitals: Vitals, at: number, isDisplaced: boolean): ReportedSuspension {
  const until = vitals.paused?.until ?? at;
  return { isDisplaced, isBrief: !isWantedBack(vitals) && !isMeteredOut(vitals), endsInMs: until > at ? until - at : undefined };
}

/**
 * How much longer a suspension will last if its end is unknown: `likely` as long again as it has lasted, or in the worst `possible` case a
 * user's whole working day. Decisions that discard no progress assume the worst case.
 */
export function waitMs({ isBrief, endsInMs = 0 }: ReportedSuspension, waitedMs: number, assumption: 'likely' | 'possible'): number {
  if (endsInMs > 0) return endsInMs;
  return assumption === 'likely' || isBrief === true ? waitedMs : Math.max(waitedMs, WORKING_DAY_MS);
}
