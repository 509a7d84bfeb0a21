import path from 'node:path';

import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { exportLine, resultsLines } from '#bin/terminal/job-summary.ts';
import { missedField, reportMissed } from '#bin/terminal/missed-lines.ts';
import { EXIT, note, print, printJson } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { findJob, newest, newestFailedOrCancelled, newestDone } from '#sdk/client/find-one.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { missedBy } from '#sdk/client/missed/job-misses.ts';
import { notFinalError } from '#sdk/client/results/fetch-results.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

import type { ApplyFlags } from './apply-results.ts';
import { deliver, download, exportTo } from './finish-run.ts';
import { interruptible } from '../interruptible.ts';
import { checkWritable } from './run/destinations.ts';
import { followRepairs, storedRepairer } from './run/with-repairer.ts';
import { clientOf } from '../settings.ts';
import { type Destinations, prefixOf } from './way-back.ts';
import { TO_STDOUT } from './table-file.ts';
import { tableLines, writeTable } from './write-table.ts';

export interface ResultsOptions extends ApplyFlags, Destinations {
  readonly apply?: boolean;
}

/** The results of a job that was repaired are those of its repair. */
async function lastRepairOf(client: GridClient, id: string): Promise<JobSummary> {
  const job = await client.job(id);
  if (job.repairedBy === undefined) return job;
  note(`job ${shortId(id)} was repaired by job ${shortId(job.repairedBy)}`);
  return lastRepairOf(client, job.repairedBy);
}

/** `corpgrid results`. With `--wait`, or without a place to write to, it delivers as `run` does. */
export async function fetchJobResults(given: string, options: ResultsOptions): Promise<void> {
  if (options.hidden === true && options.apply !== true) throw badFlag('--hidden', 'it says what --apply may change', 'add --apply');
  const { out, table, wait = false, partial = false } = options;
  const client = clientOf(options);
  if (wait || options.apply === true || (out === undefined && table === undefined)) {
    const job = await lastRepairOf(client, await findJob(client, given, newest, note));
    const applying = options.apply === true ? await import('./apply-results.ts') : undefined;
    const mayApply = async (): Promise<boolean> => !wait && (await missedBy(client, job)).warnings.length === 0;
    if (applying && table === undefined && (job.session || (await mayApply()))) return applying.applyResults(client, job, options);
    if (!wait && !isOver(job)) throw notFinalError(job);
    checkWritable(options, job.hasOutputs === true && applying === undefined);
    if (!isOver(job)) note(`following job ${shortId(job.id)}; Ctrl-C leaves it running`);
    const repairer = partial ? undefined : await storedRepairer(client, job, options);
    return deliver(client, job, { ...options, repairer, project: await applying?.projectFolder(client, job.id), cancels: false });
  }
  const completed = partial ? newestFailedOrCancelled : newestDone;
  const first = await lastRepairOf(
    client,
    await findJob(client, given, out === undefined ? newest : (jobs) => completed(jobs) ?? newest(jobs), note),
  );
  if (table !== undefined) checkWritable(options, false);
  await interruptible(async (signal) => {
    const prefix = prefixOf(options);
    const repairer = partial || !isOver(first) ? undefined : await storedRepairer(client, first, options);
    const [found = first] = await followRepairs([first], [repairer], { signal }, async ([last = first], stopped) => [
      last === first ? first : await showJobProgress(client, last.id, { signal: stopped }),
    ]);
    const { id } = found;
    const job = out === undefined || prefix !== undefined ? found : undefined;
    if (job !== undefined && !isOver(job) && !partial) throw notFinalError(job);
    const files =
      out === undefined || prefix !== undefined ? undefined : await download(client, { id }, path.resolve(out), signal, partial);
    const exported = prefix === undefined ? undefined : await exportTo(client, id, prefix, signal, options.prune);
    const written = table === undefined ? undefined : await writeTable(client, id, table, signal);
    const lines = [
      ...(files ? resultsLines(files, { id }) : []),
      ...(exported ? [exportLine(exported)] : []),
      ...(written ? tableLines(written) : []),
    ];
    const missed = await missedBy(client, found, signal, repairer?.known);
    if (options.json === true) printJson({ job: id, ...missedField(missed), ...files, ...exported, table: written });
    else for (const line of lines) (table === TO_STDOUT ? note : print)(line);
    // A job that failed only because it could not write to its bucket has all its results.
    const isExported = exported !== undefined && job?.counts.failed === 0;
    const isIncomplete = job === undefined ? files?.missing !== undefined : job.state !== 'done' && !isExported;
    if (isIncomplete && !partial) process.exitCode = EXIT.failed;
    reportMissed(missed);
  });
}
