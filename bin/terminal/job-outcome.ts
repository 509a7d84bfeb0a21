import type { JobSummary } from '#contract/api/live.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { CLI } from './cli-name.ts';
import { printJob } from './job-summary.ts';
import { print } from './print.ts';

/** Describes a job that a command has submitted or followed, with its failed shards and the way to its results. */
export async function printOutcome(client: GridClient, job: JobSummary): Promise<void> {
  const { failureSummary } = await import('./failure-summary.ts');
  printJob(job);
  const { lines, hasFiles } = await failureSummary(client, job);
  for (const line of lines) print(line);
  const hasSome = job.state === 'failed' && (job.counts.provisional > 0 || hasFiles);
  if (!isOver(job)) print(`  results: ${CLI} results ${job.id} --wait`);
  if (job.state === 'done' || hasSome) print(`  results: ${CLI} results ${job.id} --out ./results${hasSome ? ' --partial' : ''}`);
}
