import path from 'node:path';

import { CLI } from '#bin/terminal/cli-name.ts';
import { failureSummary } from '#bin/terminal/failure-summary.ts';
import { exitFor, jobLines, resultsLines } from '#bin/terminal/job-summary.ts';
import { type MissedField, reportMissed, withMissed } from '#bin/terminal/missed-lines.ts';
import { showPipelineProgress } from '#bin/terminal/pipeline-progress.ts';
import { note, onOneLine, print, printJson } from '#bin/terminal/print.ts';
import { warningLines } from '#bin/terminal/warning-lines.ts';
import { hasResultsInBucket, isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { blockerOf, stepsBefore } from '#contract/api/step-status.ts';
import { timingText } from '#contract/api/words/timing-words.ts';
import { outlivesFailure } from '#contract/jobs/needs.ts';
import { lastStepFolders } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type FetchedResults, outputOpener } from '#sdk/client/results/fetch-results.ts';
import { Staging } from '#sdk/client/results/staging.ts';

import type { BackgroundUpload } from './background-upload.ts';
import { EarlyDownloads } from './early-downloads.ts';
import { download } from './finish-run.ts';
import { outlivesTerminal } from './hangup.ts';
import { rememberDelivery } from './first-delivery.ts';
import { interruptible } from '../interruptible.ts';
import { printStreams, type StreamOptions } from './print-streams.ts';
import type { Repairer } from './run/repair-run.ts';
import { followRepairs } from './run/with-repairer.ts';
import { stepFilesLine } from './step-files-line.ts';
import { noteFields } from './submit-packed.ts';
import { returnCommand } from './way-back.ts';

export interface PipelineDelivery extends StreamOptions {
  /** The job file, as it was typed. */
  readonly file: string;
  readonly out?: string | undefined;
  /** In place of `out`: the prefix in a bucket that the last steps were submitted with. */
  readonly prefix?: string | undefined;
  readonly wait: boolean;
  readonly upload?: BackgroundUpload | undefined;
  /** One for each job. */
  readonly repairers: readonly (Repairer | undefined)[];
}

/** The steps that no other step uses, each with the folder for its outputs: `out` for a single one, and else a folder of its name in it. */
function lastSteps(steps: readonly JobSummary[], out: string): Map<string, string> {
  const used = new Set(steps.flatMap((step) => stepsBefore(step, steps).filter(({ id }) => !outlivesFailure(step, id))));
  const folders = lastStepFolders(steps.filter((step) => !used.has(step)));
  return new Map(Array.from(folders, ([id, folder]) => [id, folder === '' ? out : path.join(out, folder)]));
}

/** Follows the jobs of a file to their ends, and downloads the outputs of the last ones if there is a folder. An interruption leaves them running. */
export async function finishPipeline(client: GridClient, submitted: readonly JobSummary[], options: PipelineDelivery): Promise<void> {
  const folders = lastSteps(submitted, options.out ?? 'results');
  for (const { id, buckets } of submitted) if (options.out === undefined && folders.has(id) && buckets?.out) folders.set(id, buckets.out);
  const commands = Array.from(folders, ([id, out]) => returnCommand(options.wait ? shortId(id) : id, { out }));
  const wayBack = `return with: ${commands.join('; ')}`;
  const asJson = (jobs: readonly object[]): void => printJson(jobs.length === 1 ? jobs[0] : { jobs });
  if (!options.wait && options.json === true) return asJson(submitted);
  for (const { id, name } of submitted) (options.wait ? note : print)(`job ${id}: ${onOneLine(name)}`);
  if (options.out !== undefined) for (const [id, out] of folders) rememberDelivery(id, { out });
  if (!options.wait) return commands.forEach((command) => print(`results: ${command}`));
  if (outlivesTerminal()) process.once('SIGHUP', () => note(`hangup ignored; if this process ends, ${wayBack}`));
  await interruptible(async (signal) => {
    const early = new EarlyDownloads(signal);
    const stagings = new Map(Array.from(options.out === undefined ? [] : folders, ([id, out]) => [id, new Staging(path.resolve(out))]));
    try {
      const { repairers, upload } = options;
      const ended = await followRepairs(submitted, repairers, { signal, upload }, (jobs, stopped) =>
        showPipelineProgress(client, jobs, stopped, (id) => {
          const staging = stagings.get(submitted[jobs.findIndex((job) => job.id === id)]?.id ?? id);
          const open = outputOpener(client, id, early.signal);
          return staging && (async (reports, job) => (isOver(job) ? undefined : early.add(staging.addEarly(reports, open, early.signal))));
        }),
      );
      await early.ended;
      const steps = await withMissed(
        client,
        ended,
        repairers.map((each) => each?.known),
      );
      await printStreams(client, steps, options, signal);
      const say = options.json === true || options.commands?.length ? note : print;
      for (const line of await outcomeLines(client, steps, options)) say(line);
      const results = new Map<string, FetchedResults>();
      for (const [n, step] of steps.entries()) {
        // A repair takes the place of the submitted job.
        const { id } = submitted[n] ?? step;
        const out = folders.get(id);
        if (hasResultsInBucket(step)) say(`results of ${onOneLine(step.name)}: ${step.buckets?.out}`);
        const files = out === undefined ? await stepFilesLine(client, step, steps) : undefined;
        if (files !== undefined) say(files);
        if (out === undefined || out === step.buckets?.out || step.counts.provisional + step.counts.sealed === 0) continue;
        if (options.out === undefined) {
          say(`results: ${returnCommand(step.id, { out })}`);
          continue;
        }
        const fetched = await download(client, step, path.resolve(out), signal, true, stagings.get(id));
        results.set(step.id, fetched);
        for (const line of resultsLines(fetched, step.state === 'done' ? step : { id })) say(line);
      }
      if (options.json === true) asJson(steps.map((step) => ({ ...step, results: results.get(step.id) })));
      concludeJobs(steps);
    } catch (cause) {
      if (options.upload?.isComplete === false) throw cause;
      if (signal.aborted) note(`the jobs stay on the grid; ${wayBack}\n\`${CLI} cancel ID\` ends a step and those after it`);
      if (!(cause instanceof GridError) || cause.status < 500) throw cause;
      throw new GridError(cause.code, cause.message, { fix: `the jobs stay on the grid; ${wayBack}`, cause });
    } finally {
      await early.stop();
      for (const staging of stagings.values()) await staging.remove();
    }
  });
}

/** Reports what the jobs of a file have missed, and sets the exit code. */
export function concludeJobs(jobs: readonly (JobSummary & MissedField)[]): void {
  for (const job of jobs) {
    reportMissed(job.missed, jobs.length > 1 ? job.name : undefined);
    exitFor(job);
  }
  noteFields(jobs.flatMap((job) => [job.failure?.message ?? [], job.missed?.warnings ?? []].flat()));
}

/** Describes each step that failed by itself. The steps after it are only named, by their progress lines. */
async function outcomeLines(
  client: GridClient,
  steps: readonly JobSummary[],
  { file, prefix, out = prefix }: PipelineDelivery,
): Promise<string[]> {
  const lines: string[] = [];
  for (const step of steps) {
    if (step.state === 'done' && step.timing) lines.push(`${onOneLine(step.name)} ${timingText(step)}`);
    if (step.state === 'done') lines.push(...warningLines(step, { step: step.name }));
    if (step.state === 'done' || step.skipped || blockerOf(step, steps) !== undefined) continue;
    lines.push(...jobLines(step), ...(await failureSummary(client, step, { isStep: steps.length > 1 })).lines);
  }
  if (steps.length === 1 || steps.every(({ state, skipped }) => state === 'done' || skipped)) return lines;
  const again = `${CLI} submit ${shellWord(file)}${out === undefined ? '' : ` --out ${shellWord(out)}`} --cache`;
  return [...lines, `after a fix, this runs only what is missing or has changed: ${again}`];
}
