import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Ceilings } from '#contract/agent/machine-limits.ts';
import { MIB } from '#contract/primitives.ts';

/** Cores and main memory. */
export type Reserved = Pick<Ceilings, 'cores' | 'memoryMiB'>;

export const OVER_LIMITS_REASON = 'it exceeds the limits that the user or the pool of its machine has set';

/** Fractions of cores do not add up exactly. */
const TOLERANCE = 1e-6;

/** What the attempts have reserved together. */
export function reservedBy(commands: readonly AttemptSpec[]): Reserved {
  let cores = 0;
  let memoryMiB = 0;
  for (const { about } of commands) {
    cores += about.cores;
    memoryMiB += about.memoryMiB;
  }
  return { cores, memoryMiB };
}

/** The most cores that placement may have given both to model servers or their builds, and to the attempts that call models. */
function sharedCores(commands: readonly AttemptSpec[]): number {
  const { servers = [], others = [] } = Object.groupBy(commands, ({ servesModel, process }) =>
    (servesModel ?? process?.build) ? 'servers' : 'others',
  );
  const callers = others.filter(({ process }) => process?.access?.credentials !== undefined);
  return Math.min(reservedBy(servers).cores, reservedBy(callers).cores);
}

export function isWithin(commands: readonly AttemptSpec[], ceilings: Reserved): boolean {
  const { cores, memoryMiB } = reservedBy(commands);
  return cores - sharedCores(commands) <= ceilings.cores + TOLERANCE && memoryMiB <= ceilings.memoryMiB;
}

/** Whether other attempts may use this one's cores. */
type Lends = (command: AttemptSpec) => boolean;

export function fitsBeside(others: readonly AttemptSpec[], command: AttemptSpec, ceilings: Reserved, lends: Lends): boolean {
  const all = [...others, command];
  return isWithin([command], ceilings) && isWithin(all, { ...ceilings, cores: ceilings.cores + reservedBy(all.filter(lends)).cores });
}

/** The attempts that must go so that the others fit. Those that come first stay, because they have the most work to lose. */
export function excessOf(commands: readonly AttemptSpec[], ceilings: Reserved, lends: Lends = () => false): AttemptSpec[] {
  const kept: AttemptSpec[] = [];
  const excess: AttemptSpec[] = [];
  for (const command of commands) (fitsBeside(kept, command, ceilings, lends) ? kept : excess).push(command);
  return excess;
}

/** With less free memory than this, a machine is about to swap or to kill a process. */
export const MIN_FREE_BYTES = 512 * MIB;
type Measured = Readonly<{ command: AttemptSpec; memoryBytes?: number; startedAt?: number }>;

/** Whether the attempt uses more than a reservation that is below its limit. A session is never released for that. */
export function isOverReservation({ command, memoryBytes = 0 }: Measured): boolean {
  const { memoryMiB } = reservedBy([command]);
  return command.isAttended !== true && memoryMiB < command.limits.memoryMiB && memoryBytes > memoryMiB * MIB;
}

/** The attempts to release, newest first, so that the others fit the machine's limit and its real memory. */
export function crowdedOut<T extends Measured>(running: readonly T[], limitMiB: number, freeBytes: number): T[] {
  const usedBytes = running.reduce((sum, { memoryBytes = 0 }) => sum + memoryBytes, 0);
  let excess = Math.max(usedBytes - limitMiB * MIB, MIN_FREE_BYTES - freeBytes);
  const leaving: T[] = [];
  for (const attempt of running.filter(isOverReservation).sort((a, b) => (b.startedAt ?? 0) - (a.startedAt ?? 0))) {
    if (excess > 0) leaving.push(attempt);
    excess -= attempt.memoryBytes ?? 0;
  }
  return leaving;
}
