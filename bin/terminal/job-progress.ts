import { estimateText, isSuspended, repetitionsText, shardActivity } from '#contract/api/interruptions.ts';
import { soFar } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { uploadText } from '#contract/api/upload-status.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { followJob, isOver, type JobListener } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { awaitedBuild, createBuildLog } from './build-log.ts';
import { note, onOneLine } from './print.ts';
import { withHeartbeat } from './progress.ts';
import { warningLines } from './warning-lines.ts';

/** A build prints its own steps, so the job's line is rarely repeated. */
const BUILD_LINE_SECONDS = 30;

export function progressLine(job: JobSummary, why: string | null): string {
  const { name, state, shards, counts } = job;
  if (job.shardsUnknown === true) return `${onOneLine(name)}: ${state}${why === null ? '' : `: ${why}`}`;
  const accepted = `${counts.provisional + counts.sealed} of ${shards} done${soFar(job)}`;
  // The remaining shards of a failed or cancelled job neither run nor wait.
  const [started, untouched] = isOver(job) && state !== 'done' ? ['stopped', 'not run'] : ['running', 'waiting'];
  const failed = counts.failed > 0 ? `${counts.failed} failed, ` : '';
  const { running, suspended, waiting } = shardActivity(job);
  const open = `${running} ${started}, ${suspended > 0 ? `${suspended} suspended, ` : ''}${waiting} ${untouched}`;
  const line = `${onOneLine(name)}: ${isSuspended(job) ? 'suspended' : state}, ${accepted}, ${failed}${open}`;
  return why === null
    ? [line, uploadText(job), repetitionsText(job.interruptions), progressNote(job)].filter(Boolean).join('; ')
    : `${line}: ${why}`;
}

/** The share of a running job that is done and the time left; null until there is any. */
export function progressNote({ progress }: JobSummary): string | null {
  if (progress === undefined || progress.fraction === 0) return null;
  return [`${Math.floor(progress.fraction * 100)}% done`, estimateText(progress)].filter(Boolean).join(', ');
}

/** Says why a job with `cache` reused nothing. It never rejects, because the job does not depend on it. */
export async function explainReuse(client: GridClient, { id, name }: JobSummary, beforeLine: () => void): Promise<void> {
  const { why } = await client.reuse(id).catch(() => ({ why: null }));
  if (why === null) return;
  beforeLine();
  note(onOneLine(`${name}: nothing was reused: ${why}`));
}

export interface ProgressOptions {
  readonly signal?: AbortSignal | undefined;
  /** Shows only why the job waits, because something else writes to the terminal while it runs. */
  readonly onlyWaiting?: boolean;
  readonly onJob?: (job: JobSummary) => void;
  readonly logs?: JobListener['logs'];
  /** The progress line is erased before each call. */
  readonly onReports?: JobListener['onReports'];
  /** Whether the progress line would overwrite an unfinished line of output. */
  readonly isMidLine?: () => boolean;
  /** Whether a repair takes the job's place, so that its last state is of no interest. */
  readonly isReplaced?: (job: JobSummary) => boolean;
}

/** Follows a job to its end, and shows its progress and its warning on stderr. */
export function showJobProgress(
  client: GridClient,
  id: string,
  { signal, onlyWaiting = false, logs, onJob, onReports, isMidLine, isReplaced }: ProgressOptions = {},
): Promise<JobSummary> {
  return withHeartbeat(null, async (progress) => {
    let before: JobSummary | undefined;
    const shownLacks = new Set<string>();
    let reuseNote: Promise<void> | undefined;
    const buildLog = createBuildLog(client, () => progress.erase());
    const listener: JobListener = {
      logs,
      onReports:
        onReports &&
        ((reports, job) => {
          progress.clear();
          return onReports(reports, job);
        }),
      onProgress({ job, why, lacks }) {
        onJob?.(job);
        buildLog.update(job);
        if (job.reused === 0) reuseNote ??= explainReuse(client, job, () => progress.clear());
        for (const line of isOver(job) ? [] : warningLines(job, { before })) {
          progress.end();
          note(line);
        }
        const repetitions = repetitionsText(job.interruptions);
        if (onlyWaiting && !isOver(job) && repetitions !== null && repetitions !== repetitionsText(before?.interruptions)) {
          progress.end();
          note(`${onOneLine(job.name)}: ${repetitions}`);
        }
        before = job;
        // A step of a build may print nothing for minutes.
        const isBuilding = lacks.length === 0 && awaitedBuild(job) !== undefined;
        if (onlyWaiting && why === null) {
          // The build's own lines say why the job has waited.
          if (job.environment?.build !== undefined) progress.erase();
          progress.end();
          progress.clear();
        } else if (isMidLine?.() !== true && isReplaced?.(job) !== true)
          progress.update(
            progressLine(job, why && job.waiting?.queue ? `place ${job.waiting.queue.place}; ${why}` : why),
            isBuilding,
            BUILD_LINE_SECONDS,
          );
        // The progress line is cut at the terminal's width.
        for (const lack of lacks) {
          // The number of shards that other jobs run changes all the time.
          const kind = lack.replaceAll(/\d+/g, '');
          if (shownLacks.has(kind)) continue;
          shownLacks.add(kind);
          progress.end();
          note(`  ${onOneLine(lack)}`);
        }
      },
      onUnreachable: () => (isMidLine?.() === true ? undefined : progress.update('the grid does not answer, trying again ...', false)),
    };
    try {
      const job = await followJob(client, id, listener, signal);
      await Promise.all([buildLog.end('finish'), reuseNote]);
      return job;
    } catch (cause) {
      await buildLog.end('stop');
      if (!(cause instanceof GridError) || cause.status < 500) throw cause;
      const fix = `the job stays on the grid; return with: corpgrid results ${shortId(id)} --wait`;
      throw new GridError(cause.code, cause.message, { fix, cause });
    }
  });
}
