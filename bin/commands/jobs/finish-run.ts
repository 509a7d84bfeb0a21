import { createHash } from 'node:crypto';
import path from 'node:path';

import { CLI } from '#bin/terminal/cli-name.ts';
import { type ProgressOptions, showJobProgress } from '#bin/terminal/job-progress.ts';
import { exitFor, exportLine, jobLines, resultsLines, printJob } from '#bin/terminal/job-summary.ts';
import { LiveLog } from '#bin/terminal/live-log.ts';
import { missedField, reportMissed } from '#bin/terminal/missed-lines.ts';
import { OutputPrinter } from '#bin/terminal/output-printer.ts';
import { EXIT, note, onOneLine, print, printError, printJson } from '#bin/terminal/print.ts';
import { withProgress } from '#bin/terminal/progress.ts';
import { earlierShards, stderrLines } from '#bin/terminal/stderr-lines.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { resultPart, type ShardReport } from '#contract/api/shard-reports.ts';
import type { ExportedResults } from '#contract/data/buckets.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { DEFAULT_OUT } from '#contract/jobs/results-layout.ts';
import { statusOf } from '#runtime/errors.ts';
import { followJob, isOver } from '#sdk/client/follow-job.ts';
import { follow } from '#sdk/client/follow.ts';
import { missedBy } from '#sdk/client/missed/job-misses.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { ResultsChanged } from '#sdk/client/job-updates.ts';
import { logReader } from '#sdk/client/read-logs.ts';
import { type FetchedResults, fetchResults, outputOpener, shardReportsOf } from '#sdk/client/results/fetch-results.ts';
import { Staging } from '#sdk/client/results/staging.ts';

import { EarlyDownloads } from './early-downloads.ts';
import { rememberDelivery } from './first-delivery.ts';
import type { SessionOptions } from './run/run-session.ts';
import { whileChecking } from './run/with-repairer.ts';
import { type Following, prefixOf, returnCommand, whileFollowing } from './way-back.ts';
import { TO_STDOUT } from './table-file.ts';

/** Most runs write no table. */
const tables = () => import('./write-table.ts');

export interface RunDelivery extends SessionOptions, Pick<Following, 'upload' | 'repairer'> {
  /** The command that runs a shard of the job on this machine. */
  readonly localCommand?: (shard: number) => string | undefined;
  /** Shards without a result do not fail the command. */
  readonly partial?: boolean | undefined;
  /** With `project`: hidden files are changed too. */
  readonly hidden?: boolean | undefined;
  /** Takes the document of `--json`. Default: it is printed. */
  readonly onJson?: (document: object) => void;
}

/** Follows a job of `corpgrid run` to its end and delivers its results. Ctrl-C cancels the job. */
export async function finishRun(
  client: GridClient,
  submitted: JobSummary,
  options: RunDelivery & { readonly wait: boolean },
): Promise<void> {
  rememberDelivery(submitted.id, options);
  if (!options.wait && options.json === true) return printJson(submitted);
  if (!options.wait) {
    printJob(submitted);
    return print(`  results: ${returnCommand(submitted.id, options)}`);
  }
  // This is the only line with the job's full id, which scripts and the API need.
  note(`job ${submitted.id}${isSingle(submitted) ? '' : `; live output: ${CLI} logs ${shortId(submitted.id)} --follow`}`);
  await deliver(client, submitted, { ...options, cancels: true });
}

/** What the delivery of a job leaves to that of its repair. */
interface Delivered {
  /** The output of the shards before this one is printed. */
  printedShards: number;
  staging?: Staging | undefined;
  readonly log: LiveLog;
}

/** Follows a job and its repairs to their end. It prints standard output, downloads files, describes the outcome and sets the exit code. */
export async function deliver(client: GridClient, submitted: JobSummary, options: RunDelivery & Following): Promise<void> {
  const delivered: Delivered = { printedShards: 0, log: new LiveLog() };
  const whileAttached = submitted.session && options.cancels ? (await import('./run/run-session.ts')).whileInSession : whileFollowing;
  await whileAttached(client, submitted, options, async (signal) => {
    try {
      let job = await deliverOne(client, submitted, options, delivered, signal);
      while (job !== undefined) {
        rememberDelivery(job.id, options);
        delivered.log.restart();
        signal.throwIfAborted();
        job = await deliverOne(client, job, { ...options, upload: undefined }, delivered, signal);
      }
    } finally {
      await delivered.staging?.remove();
    }
  });
}

/** Returns the job's repair, if one was submitted in place of the delivery. */
async function deliverOne(
  client: GridClient,
  submitted: JobSummary,
  options: RunDelivery & Following,
  delivered: Delivered,
  signal: AbortSignal,
): Promise<JobSummary | undefined> {
  const { repairer, project, upload } = options;
  const { log } = delivered;
  const folder = path.resolve(options.out ?? path.join(options.base ?? '', DEFAULT_OUT));
  const prefix = prefixOf(options);
  const prints = options.json !== true && options.table !== TO_STDOUT && (prefix === undefined || submitted.hasOutputs === true);
  const savesStdout = submitted.hasOutputs === true ? !prints : options.json === true || options.out !== undefined;
  const staging = prefix === undefined ? (delivered.staging ??= new Staging(folder, savesStdout)) : undefined;
  /** A job whose stdout is printed, and whose files are applied or absent, needs no results folder. */
  let needsFolder = project === undefined && (savesStdout || submitted.hasOutputs === true);
  const isSaved = (report: ShardReport): boolean =>
    project === undefined ? report.attachment?.kind === 'files' : savesStdout && (resultPart(report, 'stdout')?.ref.size ?? 0) > 0;
  const untilOver = (): Promise<JobSummary> => followJob(client, submitted.id, {}, signal);
  const printer = prints ? new OutputPrinter(outputOpener(client, submitted.id, signal, untilOver), signal) : undefined;
  const early = new EarlyDownloads(signal);
  const open = outputOpener(client, submitted.id, early.signal);
  /** Printed output cannot be taken back, so it waits from the first shard that may be repeated. */
  let held: ShardReport[] = [];
  async function onReports(reports: readonly ShardReport[], job: JobSummary): Promise<void> {
    const unprinted = prints ? reports.filter(({ shard }) => shard >= delivered.printedShards) : [];
    const count = held.length > 0 ? 0 : ((await repairer?.countFinal(job, unprinted, signal)) ?? unprinted.length);
    if (count > 0) await log.flush();
    await printer?.print(unprinted.slice(0, count));
    delivered.printedShards += count;
    held.push(...unprinted.slice(count));
    needsFolder ||= reports.some(isSaved);
    if (!isOver(job) && project === undefined) await early.add(staging?.addEarly(reports, open, early.signal));
  }
  const isMidLine = (): boolean => printer?.isMidLine === true;
  const isReplaced = (job: JobSummary): boolean => isOver(job) && repairer?.isDue === true;
  const followToEnd = isSingle(submitted)
    ? logFollower(client, submitted, { onReports, prints, log, holdsLog: () => repairer?.holdsLog })
    : (stopped: AbortSignal) => showJobProgress(client, submitted.id, { signal: stopped, onReports, isMidLine, isReplaced });
  try {
    const followed = await whileChecking(repairer ? [repairer] : [], { signal, upload }, async (stopped) => {
      held = [];
      if (repairer !== undefined && repairer.job.id !== submitted.id) return undefined;
      return followToEnd(stopped).catch((error: unknown) => (error instanceof ResultsChanged ? error : Promise.reject(error)));
    });
    if (followed === undefined) return repairer?.job;
    const job = followed instanceof ResultsChanged ? followed.job : followed;
    await upload?.finish([job], signal);
    await early.ended;
    const repair = followed instanceof ResultsChanged ? undefined : await repairer?.next(job, signal, delivered.printedShards);
    if (repair !== undefined) return repair;
    await log.flush();
    await printer?.print(held);
    if (!hasLiveStdout(submitted, prints)) await printer?.printFailed(client, job);
    const [missed, errors] = await Promise.all([
      missedBy(client, job, undefined, followed === job ? repairer?.known : undefined),
      isSingle(submitted) && earlierShards(job) === 0 ? [] : stderrLines(client, job),
    ]);
    if (errors.length > 0 && printer?.isMidLine === true) note('');
    for (const line of errors) note(line);
    const isWrong = missed.warnings.length > 0;
    const summary = job.state === 'failed' ? await import('#bin/terminal/failure-summary.ts') : undefined;
    const failures = await summary?.failureSummary(client, job, { localCommand: options.localCommand, hasAdvice: isWrong });
    const hasFiles = job.session ? (await client.shardReports(job.id, 0))[0]?.failedOutput !== undefined : failures?.hasFiles === true;
    // The reports that were followed may be outdated, or lack the shards after one that never ended.
    if (!needsFolder && (savesStdout || job.state !== 'done' || followed !== job))
      for await (const page of shardReportsOf(client, job, signal)) needsFolder ||= page.some(isSaved);
    const applying = project === undefined || isWrong ? undefined : await import('./apply-results.ts');
    const applied = await applying?.applyAndReport(client, job, project ?? '', { hidden: options.hidden, signal, say: note });
    // What cannot be applied arrives as it does without --apply.
    const hasResults = job.counts.provisional + job.counts.sealed > 0 || job.shards > 1;
    const isHeldBack = project !== undefined && isWrong && hasResults;
    const hasUnapplied =
      isHeldBack || (applied !== undefined && [...applied.refused, ...applied.failed, ...(applied.outside ?? [])].length > 0);
    const saves = staging !== undefined && (hasFiles || hasUnapplied || (needsFolder && hasResults));
    const results = saves ? await download(client, job, folder, signal, true, staging) : undefined;
    for (const line of [
      ...jobLines({ ...job, id: shortId(job.id) }),
      ...(failures?.lines ?? []),
      ...(results === undefined ? [] : resultsLines(results, job, applied !== undefined)),
      ...(isHeldBack ? ['  --apply has changed nothing, because the results may differ from those of a local run'] : []),
      ...(job.session && results && !applied
        ? [`  --continue resumes this work; to write it into your project: ${CLI} results ${shortId(job.id)} --apply`]
        : []),
    ])
      note(line);
    // If the job was submitted with this bucket prefix, the coordinator has written the results there already, or failed the job.
    const isWritten = prefix === job.buckets?.out && (options.cancels || (job.state === 'done' && options.prune !== true));
    const exports = prefix !== undefined && !isWritten && job.counts.provisional + job.counts.sealed > 0;
    const exported = exports ? await exportTo(client, job.id, prefix, signal, options.prune) : undefined;
    if (exported !== undefined) note(exportLine(exported));
    const table = options.table === undefined ? undefined : await (await tables()).writeTable(client, job.id, options.table, signal);
    for (const line of table === undefined ? [] : (await tables()).tableLines(table)) note(line);
    if (options.json === true)
      (options.onJson ?? printJson)({ ...job, ...missedField(missed), results: results ?? exported, applied, table });
    if (options.partial !== true || project !== undefined) exitFor(job);
    reportMissed(missed);
    // A result was replaced before the job was sealed. Saved files are the final ones, but printed output cannot be taken back.
    if (prints && followed instanceof ResultsChanged) {
      printError(followed);
      process.exitCode = EXIT.failed;
    }
    return undefined;
  } finally {
    await early.stop();
  }
}

/** Downloads what the job has, with progress on stderr. */
export function download(
  client: GridClient,
  job: Pick<JobSummary, 'id'>,
  folder: string,
  signal: AbortSignal,
  partial = true,
  staging?: Staging,
): Promise<FetchedResults> {
  return withProgress((progress) =>
    fetchResults(client, job.id, folder, {
      partial,
      staging,
      signal,
      onOutput: (number, total) => progress.update(`fetching output ${number} of ${total}`),
    }),
  );
}

/** Has the coordinator write the results of a sealed job to a bucket. */
export async function exportTo(
  client: GridClient,
  id: string,
  prefix: string,
  signal: AbortSignal,
  prune?: boolean,
): Promise<ExportedResults> {
  const exported = await withProgress((progress) => {
    progress.update(`the grid writes the results to ${prefix}`);
    return client.exportResults(id, prefix, signal, prune);
  });
  for (const text of exported.warnings ?? []) note(`warning: ${onOneLine(text)}`);
  return exported;
}

function isSingle({ shards, shardsUnknown }: JobSummary): boolean {
  return shards === 1 && shardsUnknown !== true;
}

/** Beside declared outputs, a terminal shows the stdout of a single shard as it grows. */
function hasLiveStdout(job: JobSummary, prints: boolean | undefined): boolean {
  const isTerminal = process.stdout.isTTY && process.stderr.isTTY;
  return isSingle(job) && job.hasOutputs === true && (prints !== true || job.session !== undefined || isTerminal);
}

interface LogFollowing extends Pick<ProgressOptions, 'onReports'> {
  /** `onReports` prints the stdout of the results. */
  readonly prints?: boolean;
  readonly log?: LiveLog;
  /** Undefined if the shard cannot be repeated. Otherwise the caller flushes the end of the log. */
  readonly holdsLog?: () => boolean | undefined;
}

/** A single shard shows its messages as a local program would. After an abort, the returned function continues where it has stopped. */
export function logFollower(
  client: GridClient,
  job: JobSummary,
  { onReports, prints, log = new LiveLog(), holdsLog }: LogFollowing = {},
): (signal: AbortSignal) => Promise<JobSummary> {
  const isLive = hasLiveStdout(job, prints);
  const shown = createHash('sha256');
  let hasEnded = false;
  const reader = logReader(client, job.id, { stream: isLive ? undefined : 'stderr' }, (entry) => {
    if (entry.stream === 'stdout') shown.update(entry.base64, 'base64');
    log.add(entry);
  });
  async function readOn(...page: Parameters<typeof reader.readOn>): Promise<void> {
    await reader.readOn(...page);
    const holds = holdsLog?.();
    if (holds === undefined || !hasEnded) await log.advance(holds === true);
  }
  return async (signal) => {
    // A colleague gets the results of a private session, but not its logs.
    const isRefused =
      job.session?.isPrivate &&
      (await client.logs(job.id, {}).then(
        () => false,
        (error: unknown) => statusOf(error) === 403,
      ));
    const logs = isRefused ? undefined : { ...reader, readOn };
    const reports: ShardReport[] = [];
    const keep = async (page: readonly ShardReport[]): Promise<void> => void reports.push(...page);
    const onJob = (now: JobSummary): void => void (hasEnded = isOver(now));
    const show = (): Promise<JobSummary> => showJobProgress(client, job.id, { signal, onlyWaiting: true, logs, onJob, onReports: keep });
    const summary = await (job.session ? follow(show, isOver, {}, { maxOutageMs: Infinity, signal }) : show());
    const [report] = reports;
    // The shard's output is printed after its log, so that the two do not mix on a terminal.
    if (!isLive || report?.attachment?.sha256 !== shown.digest('hex')) await onReports?.(reports, summary);
    return summary;
  };
}
