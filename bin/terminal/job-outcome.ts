import type { JobSummary } from '#contract/api/live.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { CLI } from './cli-name.ts';
import { jobLines } from './job-summary.ts';
import { print } from './print.ts';

/** Describes a job that a command has submitted or followed, with its failed shards and the way to its results. */
export async function printOutcome(client: GridClient, job: JobSummary, say = print): Promise<void> {
  const { failureSummary } = await import('./failure-summary.ts');
  for (const line of jobLines(job)) say(line);
  const { lines, hasFiles } = await failureSummary(client, job);
  for (const line of lines) say(line);
  const hasSome = job.state === 'failed' && (job.counts.provisional > 0 || hasFiles);
  if (!isOver(job)) say(`  results: ${CLI} results ${job.id} --wait`);
  if (job.state === 'done' || hasSome) say(`  results: ${CLI} results ${job.id} --out ./results${hasSome ? ' --partial' : ''}`);
}
