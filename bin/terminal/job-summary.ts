import { interruptionsText, isSuspended, repetitionsText } from '#contract/api/interruptions.ts';
import { hasResultsInBucket, isGrowing, NO_MATCH, soFar } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { restsOnTrusted } from '#contract/api/rests-on-trusted.ts';
import { uploadText } from '#contract/api/upload-status.ts';
import { timingText } from '#contract/api/words/timing-words.ts';
import type { ExportedResults } from '#contract/data/buckets.ts';
import { connectArguments } from '#contract/exec/connect-arguments.ts';
import { UNVERIFIED_FOLDER } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { counted, sizeText } from '#sdk/client/pack/amounts.ts';
import type { MovedAside } from '#sdk/client/results/earlier-results.ts';
import type { FetchedResults } from '#sdk/client/results/fetch-results.ts';

import { CLI } from './cli-name.ts';
import { progressNote } from './job-progress.ts';
import { EXIT, onOneLine, print } from './print.ts';
import { warningLines } from './warning-lines.ts';

/** Only a job that is done or skipped is a success. Any other final state is reported as a failed job. */
export function exitFor(summary: JobSummary): void {
  if (summary.state === 'failed' || (summary.state === 'cancelled' && !summary.skipped)) process.exitCode = EXIT.failed;
}

const COMPARE = '; `--quorum 2` compares two machines';
const BEFORE_CHANGE = '; shards.json and the receipts say which ran with earlier files or limits';

/**
 * The lines that describe a job.
 *
 * @param waiting why no shard is running
 * @param hasFlags false for a job that no command line has submitted, such as a build or the calls of a client library
 */
export function jobLines(job: JobSummary, waiting: string | null = null, hasFlags = job.open === undefined): string[] {
  const accepted = job.counts.sealed + job.counts.provisional;
  const rule = job.maxError === undefined ? `quorum ${job.quorum}` : `error at most ${job.maxError}`;
  const ranOnce = repetitionsText(job.interruptions) === null && !job.session ? ` (each ran once${hasFlags ? COMPARE : ''})` : '';
  const done = job.state === 'done' ? '' : ' done';
  const checks = job.verified ? `${done}, ${counted(job.votes, 'vote')}, ${rule}` : done || ranOnce;
  const reasons = job.reasons.map(({ reason, shards }) => `${shards > 1 && job.state !== 'failed' ? `${shards} shards: ` : ''}${reason}`);
  const upload = uploadText(job);
  const details = [
    job.shardsUnknown === true
      ? `${job.state}: no shards have been made from the files of its sources`
      : `${stateOf(job)}: ${accepted} of ${job.shards} shards${soFar(job)}${checks}`,
    timingText(job) ?? [],
    job.from === undefined ? [] : `from: ${job.from.join(', ')}`,
    job.schedule === undefined ? [] : `a run of the schedule ${job.schedule.name}, due at ${new Date(job.schedule.dueAt).toISOString()}`,
    hasResultsInBucket(job) ? `its results are in ${job.buckets?.out}` : [],
    isGrowing(job) ? 'open: its client may append more shards' : [],
    job.session && job.finishedAt === null ? `connect: ${CLI} ${connectArguments(shortId(job.id), job.session.ports)}` : [],
    progressNote(job) ?? [],
    upload === null || job.waiting?.reason === 'upload' || waiting?.includes(upload) === true ? [] : upload,
    (isSuspended(job) ? repetitionsText : interruptionsText)(job.interruptions) ?? [],
    job.inherited === undefined
      ? []
      : `${counted(job.inherited.shards, 'result')} inherited from job ${shortId(job.inherited.job)}${job.inherited.beforeChange ? BEFORE_CHANGE : ''}`,
    job.repairOf === undefined ? [] : `it repeats the shards of job ${shortId(job.repairOf)} that lacked files`,
    job.repairedBy === undefined ? [] : `some shards lacked files; job ${shortId(job.repairedBy)} repeats them, and has the results`,
    job.reused === undefined ? [] : `${counted(job.reused, 'result')} reused from earlier jobs`,
    environmentLine(job),
    restsOnTrusted(job) ? 'where fewer devices than the quorum agreed, a trusted device decided' : [],
    (job.notes ?? []).map((line) => onOneLine(line)),
    warningLines(job),
    job.waiting === undefined || waiting?.startsWith(job.waiting.text) === true ? [] : onOneLine(job.waiting.text),
    waiting ?? reasons,
  ];
  return [`${onOneLine(job.name)} (${job.id})`, ...details.flat().map((line) => `  ${line}`)];
}

function stateOf(job: JobSummary): string {
  if (job.state === 'cancelled' && job.repairedBy !== undefined) return 'stopped for a repair';
  return job.skipped ? 'skipped' : isSuspended(job) ? 'suspended' : (job.waiting?.status ?? job.state);
}

function environmentLine({ environment }: JobSummary): string[] {
  if (environment === undefined) return [];
  const { name, id, build, hash } = environment;
  if (id !== undefined && hash !== undefined) return [`environment ${id.slice(0, 12)}: ${onOneLine(name)}`];
  return [
    `environment: ${onOneLine(name)}`,
    ...(build === undefined ? [] : [`its build: ${CLI} logs ${shortId(build)} --stdout --stderr`]),
  ];
}

export function printJob(job: JobSummary): void {
  for (const line of jobLines(job)) print(line);
}

export function exportLine({ out, files, bytes, pruned }: ExportedResults): string {
  return `${counted(files, 'file')} (${sizeText(bytes)}) in ${out}${pruned ? `; deleted ${counted(pruned, 'file')} of earlier jobs` : ''}`;
}

/** The lines that describe a download. They do not repeat the `warning` of a job that has been printed. */
export function resultsLines(
  results: FetchedResults,
  { id, warnings = [] }: Pick<JobSummary, 'id' | 'warnings'>,
  wasApplied = false,
): string[] {
  const { folder, outputs, receipts, missing, files, relocated = 0, renamed, empty = 0, unverified, deleted, failedFiles } = results;
  const what = files === undefined ? counted(outputs, 'output') : `${counted(files, 'output file')} of ${counted(outputs, 'shard')}`;
  const lines =
    missing === undefined || receipts > 0
      ? [
          `${what} and ${counted(receipts, 'receipt')} in ${folder}`,
          missing === undefined ? [] : `  ${missing === 1 ? '1 shard has' : `${missing} shards have`} no result; see shards.json`,
        ]
      : [
          `PARTIAL: ${what} in ${folder}; ${missing} are missing (partial.json names them)`,
          '  no receipts: the job was stopped before it could be sealed',
        ];
  return [
    ...lines,
    failedFiles === undefined
      ? []
      : `  ${counted(failedFiles.files, 'file')} of ${counted(failedFiles.shards, 'failed shard')} in ${failedFiles.first}${failedFiles.shards > 1 ? ' and beside it' : ''}`,
    relocated === 0
      ? []
      : `  ${relocated} files are below a folder of their shard, because another output or a folder of yours has their path`,
    renamed === undefined ? [] : `  renamed ${counted(renamed, 'file')} whose name this system cannot store; shards.json has both names`,
    empty === 0 || warnings.some(({ code }) => code === 'empty' || code === 'no-results')
      ? []
      : `  warning: in ${counted(empty, 'shard')} ${NO_MATCH}: ${onOneLine(results.emptyShards ?? '')}`,
    unverified === undefined
      ? []
      : `  ${counted(unverified, 'file')} in ${UNVERIFIED_FOLDER}/: the machines of the quorum wrote different files`,
    deleted === undefined || wasApplied
      ? []
      : `  the job deleted ${counted(deleted, 'input')}, which shards.json lists; \`${CLI} results ${shortId(id)} --apply\` deletes those in your project too`,
    movedLines(results),
  ].flat();
}

/** Where a download has moved the files that were in its way. */
export function movedLines({ sessionFolders, movedFolders, edited }: MovedAside): string[] {
  return [
    sessionFolders?.map((each) => `  moved the replaced files of an earlier session to ${each}`) ?? [],
    movedFolders?.map((each) => `  moved earlier results to ${each}, because they may be the only copy`) ?? [],
    edited === undefined ? [] : `  moved ${counted(edited.files, 'file')} of yours to ${edited.folder}, to make room for new results`,
  ].flat();
}
