import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type Compared, withDetails } from '#sdk/client/missed/compare-record.ts';
import { type KnownChecks, missedBy } from '#sdk/client/missed/job-misses.ts';
import type { Missed } from '#sdk/client/missed/miss.ts';

import { CLI } from './cli-name.ts';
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
export async function showMissed(
  client: GridClient,
  job: Parameters<typeof missedBy>[1],
  step?: string,
  known?: KnownChecks,
): Promise<MissedField> {
  return showCompared(await missedBy(client, job, undefined, known), job, step);
}

export function showCompared(compared: Compared, { id, state }: Parameters<typeof missedBy>[1], step?: string): MissedField {
  const command = `${CLI} jobs ${shortId(id)}`;
  const isUnexplained = state === 'failed' && compared.warnings.length === 0 && compared.details !== undefined;
  for (const line of missedLines(compared, step)) note(line.replace('`corpgrid jobs JOB`', () => `\`${command}\``));
  if (isUnexplained) note(`note: the shards lacked some files that programs rarely need. \`${command}\` names them`);
  const missed = withDetails(compared);
  return missed.warnings.length + missed.notes.length === 0 ? {} : { missed };
}

/** Adds the missed files to the summaries of the jobs that have ended. */
export async function withMissed(
  client: GridClient,
  jobs: readonly JobSummary[],
  known?: KnownChecks,
): Promise<(JobSummary & MissedField)[]> {
  const shown: (JobSummary & MissedField)[] = [];
  for (const job of jobs)
    shown.push(isOver(job) ? { ...job, ...(await showMissed(client, job, jobs.length > 1 ? job.name : undefined, known)) } : job);
  return shown;
}
