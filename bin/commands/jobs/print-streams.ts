import { OutputPrinter } from '#bin/terminal/output-printer.ts';
import { note } from '#bin/terminal/print.ts';
import { stderrLines } from '#bin/terminal/stderr-lines.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { outputOpener, shardReportsOf } from '#sdk/client/results/fetch-results.ts';

export interface StreamOptions {
  /** The positions of the file's jobs that run a command. If there is one, their stdout is printed, and summaries go to stderr. */
  readonly commands?: readonly number[] | undefined;
  readonly json?: boolean | undefined;
}

/** Prints what the ended jobs of a file have written, in their order. Stdout that goes to another step or to a bucket is left out. */
export async function printStreams(
  client: GridClient,
  jobs: readonly JobSummary[],
  { commands = [], json }: StreamOptions,
  signal: AbortSignal = new AbortController().signal,
): Promise<void> {
  for (const [n, job] of jobs.entries()) {
    if (job.counts.provisional + job.counts.sealed + job.counts.failed === 0 && job.failure?.shard === undefined) continue;
    const isPassedOn = job.hasOutputs !== true && (job.buckets?.out !== undefined || jobs.some(({ from }) => from?.includes(job.id)));
    if (commands.includes(n) && json !== true && !isPassedOn) {
      const printer = new OutputPrinter(outputOpener(client, job.id, signal), signal);
      for await (const page of shardReportsOf(client, job, signal)) await printer.print(page);
      await printer.printFailed(client, job);
    }
    for (const line of await stderrLines(client, job, jobs.length > 1 ? job.name : undefined)) note(line);
  }
}
