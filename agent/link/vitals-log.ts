import type { Vitals } from '#contract/agent/vitals.ts';

/** The log line that tells the machine's user whether the agent takes work now. */
export function availabilityOf({ owner, paused, outsideHours }: Vitals): string {
  if (outsideHours === true) return 'outside its hours: this machine accepts no work';
  if (paused !== undefined) return 'paused by its owner: this machine accepts no work';
  if (owner === 'present') return 'this machine is in use: its user has priority over grid work';
  if (owner === 'unknown') return 'this machine counts as in use: the agent cannot tell whether its user is present';
  return `${owner === 'away' ? 'this machine is idle and' : 'this machine'} works for the grid`;
}
