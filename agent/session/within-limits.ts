import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Ceilings } from '#contract/agent/machine-limits.ts';

/** Cores and main memory. */
export type Reserved = Pick<Ceilings, 'cores' | 'memoryMiB'>;

export const LIMITED = 'it exceeds the limits that the user or the pool of its machine has set';

/** Fractions of cores do not add up exactly. */
const TOLERANCE = 1e-6;

/** What the attempts have reserved together. An older coordinator sends no `about`. */
export function reservedBy(commands: readonly AttemptSpec[]): Reserved {
  let [cores, memoryMiB] = [0, 0];
  for (const { about, process, limits } of commands) {
    cores += about?.cores ?? process?.cores ?? 1;
    memoryMiB += about?.memoryMiB ?? limits.memoryMiB;
  }
  return { cores, memoryMiB };
}

export function isWithin(commands: readonly AttemptSpec[], ceilings: Reserved): boolean {
  const { cores, memoryMiB } = reservedBy(commands);
  return cores <= ceilings.cores + TOLERANCE && memoryMiB <= ceilings.memoryMiB;
}

/** The attempts that must go so that the others fit. Those that come first stay, because they have the most work to lose. */
export function excessOf(commands: readonly AttemptSpec[], ceilings: Reserved): AttemptSpec[] {
  const [kept, excess]: [AttemptSpec[], AttemptSpec[]] = [[], []];
  for (const command of commands) (isWithin([...kept, command], ceilings) ? kept : excess).push(command);
  return excess;
}
