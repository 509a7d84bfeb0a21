import type { Vitals } from '#contract/agent/vitals.ts';

/** The log line that tells the machine's user whether the agent takes work now. */
export function availabilityOf({ owner, paused }: Vitals): string {
  if (paused !== undefined) return 'paused by its owner: this machine does nothing for the grid';
  if (owner === 'present') return 'somebody uses this machine: the work of the grid makes way';
  return `${owner === 'away' ? 'nobody uses this machine: it' : 'this machine'} works for the grid`;
}
