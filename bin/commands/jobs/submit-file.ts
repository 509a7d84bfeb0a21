import { randomUUID } from 'node:crypto';
import { statSync } from 'node:fs';
import path from 'node:path';

import { printOutcome } from '#bin/terminal/job-outcome.ts';
import { showJobProgress } from '#bin/terminal/job-progress.ts';
import { jobLines } from '#bin/terminal/job-summary.ts';
import { withMissed } from '#bin/terminal/missed-lines.ts';
import { note, onOneLine, print, printJson } from '#bin/terminal/print.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type PackedJob, packJobs } from '#sdk/client/pack-job.ts';
import { notifyOf } from '#sdk/client/run-flags/job-of-flags.ts';

import { whileUploading } from './background-upload.ts';
import { concludeJobs, finishPipeline, type PipelineDelivery } from './finish-pipeline.ts';
import { finishRun } from './finish-run.ts';
import { interruptible } from '../interruptible.ts';
import { printStreams, type StreamOptions } from './print-streams.ts';
import { checkWritable, writtenPaths } from './run/destinations.ts';
import { captureHost } from './run/capture-host.ts';
import { gridBuilder } from './run/grid-builder.ts';
import type { Repairer } from './run/repair-run.ts';
import { standardInput } from './run/standard-input.ts';
import { followRepairs, type RepairerOf, type Repairing, withRepairer } from './run/with-repairer.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';
import { stepFilesLine } from './step-files-line.ts';
import { noteFields, showPacking, showSubmission } from './submit-packed.ts';
import { prefixOf } from './way-back.ts';

export interface SubmitOptions extends GridOptions, Pick<StreamOptions, 'commands'> {
  readonly name?: string;
  readonly quorum?: string;
  readonly root?: string;
  readonly cache?: boolean;
  readonly out?: string;
  readonly prune?: boolean;
  /** Present for a schedule. */
  readonly cron?: string;
  readonly wait: boolean;
}

/** Packs the jobs of a file, and shows their warnings. `prefix` and `out` are the bucket or the folder for the results. */
export async function packFile(file: string, options: SubmitOptions, prefix?: string, out?: string): Promise<readonly PackedJob[]> {
  const { name, quorum, root, cache } = options;
  const overrides = {
    ...(name !== undefined && { name }),
    ...(quorum !== undefined && { quorum: parseWhole(quorum, '--quorum', 1, 9) }),
    ...(root !== undefined && { root: path.resolve(root) }),
    ...(cache === true && { cache }),
    prune: options.prune,
    notify: notifyOf(options),
    ...(prefix !== undefined && { out: prefix }),
  };
  const outFolders = [path.resolve(path.dirname(file), 'results'), path.resolve('results'), ...writtenPaths({ out })];
  const jobs = await showPacking((onProgress, endProgress) =>
    packJobs(file, randomUUID, overrides, {
      outFolders,
      variables: process.env,
      builder: gridBuilder(options, endProgress),
      captureHost: captureHost(endProgress),
      standardInput,
      onProgress,
      isScheduled: options.cron !== undefined,
    }),
  ).catch(async (error: unknown) => {
    // Reading a pipe again would wait for ever.
    const mayBeOther = error instanceof GridError && ['BAD_SPEC', 'TOO_LARGE'].includes(error.code) && statSync(file).isFile();
    throw (mayBeOther && (await (await import('#bin/advice/other-files.ts')).otherKindError(file))) || error;
  });
  if (options.prune === true && jobs.every(({ spec }) => spec.buckets?.out === undefined))
    note('warning: --prune has no effect, because no job writes to a bucket');
  noteFields(jobs.flatMap(({ warnings }) => warnings));
  return jobs;
}

/** `corpgrid submit`. */
export async function submitFile(file: string, options: SubmitOptions): Promise<void> {
  const prefix = prefixOf({ out: options.out });
  const out = prefix === undefined ? options.out : undefined;
  const client = clientOf(options);
  if (out !== undefined && options.wait) checkWritable({ out }, true);
  await withRepairer(client, await packFile(file, options, prefix, out), (jobs, repairerOf) => {
    const commands = jobs.flatMap(({ spec }, n) => (spec.run === undefined ? [] : n));
    return submitJobs(client, jobs, { ...options, file, prefix, out, commands }, repairerOf);
  });
}

async function submitJobs(
  client: GridClient,
  jobs: readonly PackedJob[],
  options: Omit<SubmitOptions, 'out'> & Pick<PipelineDelivery, 'file' | 'prefix' | 'out'>,
  repairerOf: RepairerOf,
): Promise<void> {
  const isPipeline = jobs.length > 1 && jobs.some(({ spec }) => spec.from !== undefined || spec.when !== undefined);
  const accepted: JobSummary[] = [];
  const submission = showSubmission(client, jobs, options.wait, (job) => accepted.push(job));
  const { submitted, upload } = await submission.catch(async (error: unknown) => {
    if (isPipeline && error instanceof GridError && error.status < 500) await withdraw(client, jobs);
    else if (accepted.length > 0 && accepted.length < jobs.length) noteAccepted(accepted, jobs.length);
    throw error;
  });
  if (submitted.length === 1 && submitted[0]?.session !== undefined) return finishRun(client, submitted[0], options);
  const repairers = options.wait ? await Promise.all(submitted.map(repairerOf)) : [];
  if (isPipeline || options.out !== undefined)
    return whileUploading(upload, () => finishPipeline(client, submitted, { ...options, upload, repairers }));
  if (upload === undefined && repairers.every((each) => each === undefined)) return followJobs(client, submitted, options);
  return whileUploading(upload, () => interruptible((signal) => followJobs(client, submitted, options, { upload, signal, repairers })));
}

/** Follows the jobs one after another, and prints how they ended. */
export async function followJobs(
  client: GridClient,
  submitted: readonly JobSummary[],
  options: Pick<SubmitOptions, 'wait' | 'json' | 'commands'>,
  repairing?: Repairing & { readonly repairers: readonly (Repairer | undefined)[] },
): Promise<void> {
  async function follow(jobs: readonly JobSummary[], signal?: AbortSignal): Promise<JobSummary[]> {
    const followed: JobSummary[] = [];
    for (const job of jobs) followed.push(options.wait ? await showJobProgress(client, job.id, { signal }) : job);
    return followed;
  }
  const ended = await (repairing ? followRepairs(submitted, repairing.repairers, repairing, follow) : follow(submitted));
  const summaries = await withMissed(
    client,
    ended,
    repairing?.repairers.map((each) => each?.known),
  );
  if (options.wait) await printStreams(client, summaries, options, repairing?.signal);
  const say = options.wait && options.commands?.length ? note : print;
  if (options.json) printJson(summaries.length === 1 ? summaries[0] : { jobs: summaries });
  else {
    for (const summary of summaries) {
      // The results of a sequence of jobs are those of its last job.
      if (summary.state !== 'done' || summary === summaries.at(-1)) {
        await printOutcome(client, summary, say);
        continue;
      }
      for (const line of jobLines(summary)) say(line);
      const files = await stepFilesLine(client, summary, summaries);
      if (files !== undefined) say(`  ${files}`);
    }
  }
  concludeJobs(summaries);
}

/** These jobs stay on the grid, so a second submission of the file would run them twice. */
function noteAccepted(accepted: readonly JobSummary[], total: number): void {
  const names = onOneLine(accepted.map(({ name }) => name).join(', '));
  note(`the grid accepted ${accepted.length} of the ${total} jobs before the error: ${names}`);
  note(`before you submit the file again, run: corpgrid cancel ${accepted.map(({ id }) => id).join(' ')}`);
}

/** Deletes the accepted steps of a pipeline after the grid has refused one. A failed step stays, so that its error can be read. */
async function withdraw(client: GridClient, jobs: readonly PackedJob[]): Promise<void> {
  for (const { id } of jobs.toReversed()) {
    const job = await client.control(id, 'cancel').catch(() => client.job(id).catch(() => null));
    if (job === null || job.state === 'failed') continue;
    await client.deleteJob(id).catch(() => note(`the step ${job.name} was submitted as job ${id}, and is ${job.state}`));
  }
}
