import type { Pause } from '#contract/agent/vitals.ts';

/** The suffix ` until DATE`; empty if `until` is null. */
export function untilWords(until: number | null): string {
  return until === null ? '' : ` until ${new Date(until).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'short' })}`;
}

/** Describes a pause by the machine's owner. */
export function pauseWords({ until }: Pause): string {
  return `paused by its owner${untilWords(until)}`;
}
