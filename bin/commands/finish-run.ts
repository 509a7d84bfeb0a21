import path from 'node:path';

import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { exitFor, failureLines, jobLines, resultsLines, printJob } from '#bin/terminal/job-summary.ts';
import { LogPrinter, safeForTerminal, writeTo } from '#bin/terminal/log-printer.ts';
import { note, printJson } from '#bin/terminal/print.ts';
import { withProgress } from '#bin/terminal/progress.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { followLogs } from '#sdk/client/read-logs.ts';
import { type FetchedResults, fetchResults, outputOpener, shardReportsOf } from '#sdk/client/results/fetch-results.ts';
import { isAccepted, type OpenOutput, outputBytes } from '#sdk/client/results/shard-output.ts';

import { interruptible } from './interruptible.ts';

export const DEFAULT_OUT = 'results';

export interface RunDelivery {
  /** The folder that the user named. Without one, declared outputs go to `./results`, and standard output is only printed. */
  readonly out?: string | undefined;
  readonly json?: boolean | undefined;
}

/** Follows a job of `corpgrid run` to its end and delivers its results. Ctrl-C cancels the job. */
export async function finishRun(
  client: GridClient,
  submitted: JobSummary,
  options: RunDelivery & { readonly wait: boolean },
): Promise<void> {
  if (!options.wait) return options.json === true ? printJson(submitted) : printJob(submitted);
  note(`job ${submitted.id}${submitted.shards === 1 ? '' : `; live output: corpgrid logs ${submitted.id} --follow`}`);
  await interruptible(async (signal) => {
    const job = await followOrCancel(client, submitted, signal);
    const hasResults = job.counts.provisional + job.counts.sealed > 0;
    const prints = job.hasOutputs !== true && options.json !== true;
    if (prints && hasResults) await printOutputs(shardReportsOf(client, job), outputOpener(client, job.id, signal));
    const saves = (!prints || options.out !== undefined) && (hasResults || job.shards > 1);
    const results = saves ? await download(client, job, path.resolve(options.out ?? DEFAULT_OUT), signal) : undefined;
    const failures = await failureLines(job, shardReportsOf(client, job));
    for (const line of [...jobLines(job), ...failures, ...(results === undefined ? [] : resultsLines(results))]) note(line);
    if (options.json === true) printJson({ ...job, results });
    exitFor(job);
  });
}

/** Downloads what the job has, with progress on stderr. */
export function download(
  client: GridClient,
  job: Pick<JobSummary, 'id'>,
  folder: string,
  signal: AbortSignal,
  partial = true,
): Promise<FetchedResults> {
  return withProgress((progress) =>
    fetchResults(client, job.id, folder, {
      partial,
      signal,
      onOutput: (number, total) => progress.update(`fetching output ${number} of ${total}`),
    }),
  );
}

async function followOrCancel(client: GridClient, job: JobSummary, signal: AbortSignal): Promise<JobSummary> {
  try {
    return job.shards === 1 ? await followWithLogs(client, job, signal) : await showJobProgress(client, job.id, { signal });
  } catch (error) {
    if (!signal.aborted) throw error;
    const now = await client.control(job.id, 'cancel').catch(() => client.job(job.id));
    note(
      isOver(now)
        ? `job ${job.id} is ${now.state}; \`corpgrid retry ${job.id} --failed\` runs the remaining shards`
        : `job ${job.id} continues`,
    );
    throw error;
  }
}

/** A single shard shows its messages as a local program would. Its stdout is among them unless that is the result. */
async function followWithLogs(client: GridClient, job: JobSummary, signal: AbortSignal): Promise<JobSummary> {
  const printer = new LogPrinter({ labelled: false, inOrder: false, output: process.stderr });
  const selection = { stream: job.hasOutputs === true ? undefined : ('stderr' as const), signal };
  const [summary] = await Promise.all([
    showJobProgress(client, job.id, { signal, onlyWaiting: true }),
    followLogs(client, job.id, selection, (entry) => printer.print(entry)),
  ]);
  return summary;
}

/** Prints the standard output of the shards that have a result, in their order. */
export async function printOutputs(
  pages: AsyncIterable<readonly ShardReport[]> | Iterable<readonly ShardReport[]>,
  open: OpenOutput,
): Promise<void> {
  const decoder = new TextDecoder();
  for await (const page of pages) {
    for (const report of page.filter(isAccepted)) {
      for await (const chunk of outputBytes(report, open)) {
        await writeTo(process.stdout, process.stdout.isTTY ? safeForTerminal(decoder.decode(chunk, { stream: true })) : chunk);
      }
    }
  }
}
