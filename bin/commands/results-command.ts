import path from 'node:path';

import { resultsLines } from '#bin/terminal/job-summary.ts';
import { EXIT, note, print, printJson } from '#bin/terminal/print.ts';
import { findJob, newest, newestCutShort, newestDone } from '#sdk/client/find-one.ts';
import { isOver } from '#sdk/client/follow-job.ts';
import { notFinalError } from '#sdk/client/results/fetch-results.ts';

import { deliver, download } from './finish-run.ts';
import { interruptible } from './interruptible.ts';
import { checkWritable } from './run/destinations.ts';
import { clientOf, type GridOptions } from './settings.ts';
import type { Destinations } from './way-back.ts';

export interface ResultsOptions extends GridOptions, Destinations {
  readonly wait?: boolean;
  readonly partial?: boolean;
}

/** `corpgrid results`. With `--wait`, or without a place to write to, it delivers as `run` does. */
export async function fetchJobResults(given: string, options: ResultsOptions): Promise<void> {
  const { out, wait = false, partial = false } = options;
  const client = clientOf(options);
  if (wait || out === undefined) {
    const job = await client.job(await findJob(client, given, newest));
    if (!wait && !isOver(job)) throw notFinalError(job);
    checkWritable(options, job.hasOutputs === true);
    if (!isOver(job)) note(`following job ${job.id}; Ctrl-C leaves it running`);
    await deliver(client, job, { ...options, cancels: false });
    if (partial && process.exitCode === EXIT.failed) process.exitCode = EXIT.done;
    return;
  }
  const id = await findJob(client, given, (jobs) => (partial ? newestCutShort : newestDone)(jobs) ?? newest(jobs), note);
  await interruptible(async (signal) => {
    const written = await download(client, { id }, path.resolve(out), signal, partial);
    if (options.json === true) printJson({ job: id, ...written });
    else for (const line of resultsLines(written)) print(line);
    if (written.missing !== undefined && !partial) process.exitCode = EXIT.failed;
  });
}
