import type { Pause } from '#contract/agent/vitals.ts';

/** How a machine is that its owner has taken back. */
export function pauseWords({ until }: Pause): string {
  const end = until === null ? '' : ` until ${new Date(until).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'short' })}`;
  return `paused by its owner${end}`;
}
