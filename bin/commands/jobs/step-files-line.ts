import { onOneLine } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { resultPart } from '#contract/api/shard-reports.ts';
import { fileNameOf } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { shardReportsOf } from '#sdk/client/results/fetch-results.ts';

import { returnCommand } from './way-back.ts';

/** For a step that is not downloaded: the command that fetches its files, unless it has none, or they go to a later step or a bucket. */
export async function stepFilesLine(client: GridClient, step: JobSummary, steps: readonly JobSummary[]): Promise<string | undefined> {
  if (step.state !== 'done' || step.buckets?.out !== undefined || steps.some(({ from }) => from?.includes(step.id))) return undefined;
  for await (const page of shardReportsOf(client, step)) {
    if (page.some((report) => resultPart(report, 'files') !== undefined))
      return `files of ${onOneLine(step.name)}: ${returnCommand(shortId(step.id), { out: `results/${fileNameOf(step.name)}` })}`;
  }
  return undefined;
}
