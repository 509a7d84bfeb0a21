import { MAX_SUSPENSION_MS } from '#contract/agent/agent-link.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';

import { MINUTE_MS } from './estimates.ts';

/** A lost connection that resumed at once is no suspension that a program could notice. */
const MIN_NOTICED_MS = 1_000;

/** Callers wait for the job's attempts, so they move at once instead of being suspended. */
export function isInteractive({ deployment, open }: JobSpec): boolean {
  return deployment !== undefined || open?.calls !== undefined;
}

/** Whether two attempts of a shard may run at once on purpose. */
export function allowsCopies(spec: JobSpec): boolean {
  return spec.copies !== false && !hasEffects(spec) && !isInteractive(spec) && spec.build === undefined;
}

/** Whether a shard whose program has failed may run again without the submitter's request. */
export function allowsRepetition(spec: JobSpec): boolean {
  return !isInteractive(spec) && (!hasEffects(spec) || spec.maxFailures > 1);
}

/** Whether a suspension may have caused a failure. It makes a program's own timeout pass earlier, by as much as it has lasted. */
export function followsSuspension(suspendedMs: number, sinceResumedMs: number): boolean {
  return suspendedMs >= MIN_NOTICED_MS && sinceResumedMs <= Math.max(MINUTE_MS, suspendedMs);
}

/** Bounds each suspension and their sum, so that no device can hold a shard for ever. An attempt may run a seventh of the time. */
export function isSuspendedTooLong(currentMs: number, totalMs: number, ranMs: number): boolean {
  return currentMs >= MAX_SUSPENSION_MS || totalMs >= MAX_SUSPENSION_MS + 6 * ranMs;
}
