import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type KnownChecks, missedBy } from '#sdk/client/missed/job-misses.ts';
import type { Missed } from '#sdk/client/missed/miss.ts';

import { EXIT, note, onOneLine } from './print.ts';

/** The lines about what a job's shards needed from this machine and did not get. `step` names the job among several. */
export function missedLines({ warnings, notes }: Missed, step?: string): string[] {
  const prefix = step === undefined ? '' : `${step}: `;
  return [...notes.map((text) => `note: ${prefix}${text}`), ...warnings.map((text) => `error: ${prefix}${text}`)].map(onOneLine);
}

/** The field of `--json`, which a job without such messages lacks. */
export interface MissedField {
  readonly missed?: Missed;
}

export function missedField(missed: Missed): MissedField {
  return missed.warnings.length + missed.notes.length === 0 ? {} : { missed };
}

/** Says on stderr what the shards have missed. A result that is not the local one makes the command exit with 1. */
export function reportMissed(missed: Missed | undefined, step?: string): void {
  if (missed === undefined) return;
  for (const line of missedLines(missed, step)) note(line);
  if (missed.warnings.length > 0) process.exitCode = EXIT.failed;
}

/** Adds `missed` to the summaries of the jobs that have ended. */
export async function withMissed(
  client: GridClient,
  jobs: readonly JobSummary[],
  known: readonly (KnownChecks | undefined)[] = [],
): Promise<(JobSummary & MissedField)[]> {
  const checked: (JobSummary & MissedField)[] = [];
  for (const [n, job] of jobs.entries())
    checked.push(isOver(job) ? { ...job, ...missedField(await missedBy(client, job, undefined, known[n])) } : job);
  return checked;
}
