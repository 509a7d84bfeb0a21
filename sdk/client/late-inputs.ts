import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { lacksInputs, REPEAT_SUBMISSION, UPLOAD_REPORT_MS } from '#contract/api/upload-status.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import { needsOf } from '#contract/jobs/job-spec.ts';
import { outlivesFailure } from '#contract/jobs/needs.ts';
import { objectsOfSpec, shardInputsOf, sharedObjectsOf } from '#contract/jobs/spec-objects.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridApi } from './grid-api.ts';
import type { PackedJob } from './pack-job.ts';
import type { PackedObject } from './pack/packed-object.ts';
import { sizeOf, type UploadOptions } from './upload-all.ts';

/** The inputs of shards that are uploaded after their job's submission, while it runs. */

/** Less is uploaded before the submission, which saves the reports. */
const MIN_LATE_BYTES = 1024 * 1024;
/** Arrivals within this time share a report. */
const GATHER_MS = 50;
const RETRY_MS = 500;
const MAX_OUTAGE_MS = 60_000;

/**
 * The objects that can follow the submission, in the order of the first job's shards. A submission that breaks off is repeated, so it must
 * have had no side effects, and must leave no job running. A deadline would include the upload.
 */
export function lateInputsOf(jobs: readonly PackedJob[]): PackedObject[] {
  const [first, ...later] = jobs;
  if (first === undefined || sizeOf(first.objects) < MIN_LATE_BYTES) return [];
  if (hasEffects(first.spec) || first.spec.publish !== undefined) return [];
  const failsWithFirst = ({ spec }: PackedJob): boolean =>
    needsOf(spec).some((id) => jobs.some((job) => job.id === id) && !outlivesFailure(spec, id));
  if (!later.every(failsWithFirst) || jobs.some(({ spec }) => spec.deadlineSeconds !== undefined)) return [];
  const byHash = new Map(first.objects.map((object) => [object.ref.sha256, object]));
  for (const { ref } of [...sharedObjectsOf(first.spec), ...later.flatMap(({ spec }) => objectsOfSpec(spec))]) byHash.delete(ref.sha256);
  const late = [...new Set(shardInputsOf(first.spec).flatMap(({ ref }) => byHash.get(ref.sha256) ?? []))];
  return late.length > 1 && sizeOf(late) >= MIN_LATE_BYTES ? late : [];
}

export interface LateUpload extends Pick<GridApi, 'reportUpload'> {
  readonly job: PackedJob;
  readonly late: readonly PackedObject[];
  readonly upload: (options: Pick<UploadOptions, 'onStored' | 'signal'>) => Promise<void>;
  readonly signal: AbortSignal | undefined;
}

/**
 * Uploads the late inputs, reports them, and returns the job when the grid has all. If the job fails meanwhile, the upload continues,
 * because a retry needs it.
 */
export async function uploadLateInputs({ job, late, upload, reportUpload, signal: given }: LateUpload): Promise<JobSummary> {
  const ended = new AbortController();
  const signal = given === undefined ? ended.signal : AbortSignal.any([given, ended.signal]);
  const inputs = shardInputsOf(job.spec);
  const missing = new Set<string | undefined>(late.map(({ ref }) => ref.sha256));
  let stored = 0;
  let wake: (() => void) | undefined;
  signal.addEventListener('abort', () => wake?.());

  /** Ends early when the upload does. */
  async function pause(ms: number): Promise<void> {
    signal.throwIfAborted();
    let timer: ReturnType<typeof setTimeout> | undefined;
    await new Promise<void>((resolve) => {
      wake = resolve;
      timer = setTimeout(resolve, ms);
    });
    clearTimeout(timer);
  }

  async function report(objects: number): Promise<JobSummary> {
    for (const until = performance.now() + MAX_OUTAGE_MS; ; await pause(RETRY_MS)) {
      try {
        return await reportUpload(job.id, { objects }, signal);
      } catch (error) {
        if (!(error instanceof GridError) || error.status < 500 || performance.now() > until) throw error;
      }
    }
  }

  async function reportAll(): Promise<JobSummary> {
    for (let acknowledged = 0; ;) {
      const dueAt = performance.now() + UPLOAD_REPORT_MS;
      while (missing.size > 0) {
        await pause(GATHER_MS);
        if (stored > acknowledged || performance.now() >= dueAt) break;
      }
      const objects = stored;
      const summary = await report(objects);
      if (!lacksInputs(summary)) return summary;
      if (summary.state === 'cancelled' || (isOver(summary) && summary.upload.stopped)) {
        const what =
          summary.state === 'cancelled' ? 'was cancelled during its upload' : 'has failed, because its upload paused for too long';
        throw new GridError('CONFLICT', `job ${job.id} ${what}`, { fix: REPEAT_SUBMISSION });
      }
      acknowledged = summary.upload.objects;
      if (!isOver(summary)) continue;
      if (objects === inputs.length) return summary;
      await uploaded;
    }
  }

  const uploaded = upload({
    signal,
    onStored(refs) {
      for (const { sha256 } of refs) missing.delete(sha256);
      while (stored < inputs.length && !missing.has(inputs[stored]?.ref.sha256)) stored += 1;
      if (missing.size === 0) wake?.();
    },
  });
  try {
    const [summary] = await Promise.all([reportAll(), uploaded]);
    return summary;
  } finally {
    ended.abort();
  }
}

/** Fails a job whose upload cannot continue. If this request is lost, the job fails by itself a little later. */
export async function abandonUpload(reportUpload: GridApi['reportUpload'], id: string, cause: unknown): Promise<void> {
  const error = cause instanceof Error ? cause.message.slice(0, 500) : 'its client was interrupted';
  await reportUpload(id, { objects: 0, error }, AbortSignal.timeout(UPLOAD_REPORT_MS)).catch(() => {});
}
