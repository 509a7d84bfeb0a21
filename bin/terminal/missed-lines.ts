import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import type { Missed } from '#sdk/client/missed/compare-record.ts';
import { missedBy } from '#sdk/client/missed/job-misses.ts';

import { note, onOneLine } from './print.ts';

/** The lines about files that a job's program looked for but did not get. `step` names the job among several. */
export function missedLines({ warnings, notes }: Missed, step?: string): string[] {
  const prefix = step === undefined ? '' : `${step}: `;
  return [...notes.map((text) => `note: ${prefix}${text}`), ...warnings.map((text) => `warning: ${prefix}${text}`)].map(onOneLine);
}

/** The field of `--json`, which a job without such messages lacks. */
export interface MissedField {
  readonly missed?: Missed;
}

/** Says on stderr what the job's shards missed. */
export async function showMissed(client: GridClient, job: Parameters<typeof missedBy>[1], step?: string): Promise<MissedField> {
  const missed = await missedBy(client, job);
  const lines = missedLines(missed, step);
  for (const line of lines) note(line);
  return lines.length === 0 ? {} : { missed };
}

/** Adds the missed files to the summaries of the jobs that have ended. */
export async function withMissed(client: GridClient, jobs: readonly JobSummary[]): Promise<(JobSummary & MissedField)[]> {
  const shown: (JobSummary & MissedField)[] = [];
  for (const job of jobs)
    shown.push(isOver(job) ? { ...job, ...(await showMissed(client, job, jobs.length > 1 ? job.name : undefined)) } : job);
  return shown;
}
