import type { JobSummary } from '#contract/api/live.ts';
import { takesFileTimes } from '#contract/jobs/file-times.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { equalTimesWarning, startsBuildTool } from '#contract/jobs/stale-outputs.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridApi } from './grid-api.ts';
import { sendWithFileTimes } from './legacy/without-file-times.ts';
import type { PackedJob } from './pack-job.ts';
import type { PackedObject } from './pack/packed-object.ts';
import type { LeftOut } from './pack/packing.ts';
import { sizeOf, uploadAll, type UploadClient, type UploadOptions } from './upload-all.ts';

export interface SubmitClient extends UploadClient, Pick<GridApi, 'submit'>, Partial<Pick<GridApi, 'jobSpec'>> {}

/** What the jobs were packed into, and how much of it had to be sent. */
export interface Uploaded {
  readonly files: number;
  readonly bytes: number;
  readonly objects: number;
  /** Files that are not part of any job, each with the reason. */
  readonly leftOut: readonly LeftOut[];
  /** `sentBytes` is less than `bytes` if the grid already had some of the part. */
  readonly parts: readonly { readonly label: string; readonly contents: string; readonly bytes: number; readonly sentBytes: number }[];
}

export interface SubmitListener extends Pick<UploadOptions, 'onBytes' | 'onUnreachable'> {
  /** Called once, after the last upload and before the first submission. */
  readonly onUploaded?: (uploaded: Uploaded) => void;
  /** Called with a warning that a coordinator up to data format 3 does not give. */
  readonly onWarning?: (text: string) => void;
}

/**
 * Uploads what the grid does not have, submits the jobs in order, and closes them. A repeated submission after a failure uploads only the
 * rest. Returns one summary for each job.
 */
export async function submitPacked(client: SubmitClient, jobs: readonly PackedJob[], listener: SubmitListener = {}): Promise<JobSummary[]> {
  try {
    const uploaded = await uploadJobs(client, jobs, listener);
    listener.onUploaded?.(uploaded);
    const submitted: JobSummary[] = [];
    for (const { id, spec, step, notify, timeReader } of jobs) {
      const sent = sendWithFileTimes(spec, (fields) => {
        // `fields` is another object if the file times had to be removed.
        const warning = fields === spec ? null : equalTimesWarning(fields);
        if (warning !== null) listener.onWarning?.(warning);
        return client.submit({ id, spec: fields, ...(notify && { notify }) });
      });
      submitted.push(await sent.catch((error: unknown) => Promise.reject(namingStep(error, step))));
      if (timeReader !== undefined && (await lacksTimes(client, id, spec))) {
        const why = takesFileTimes(spec) ? 'an agent or the coordinator is older' : 'it uses the cache or workers';
        listener.onWarning?.(`all files of this job have the same time, because ${why}, so \`${timeReader}\` may act differently`);
      }
    }
    return submitted;
  } finally {
    for (const job of jobs) job.close();
  }
}

/**
 * Whether the job's files have equal times, and no other warning says so. The coordinator removes the times if the job needs an agent up to
 * data format 3.
 */
async function lacksTimes(client: SubmitClient, id: string, { fileTimes, ...spec }: JobSpec): Promise<boolean> {
  if (startsBuildTool(spec)) return false;
  if (fileTimes === undefined) return !takesFileTimes(spec);
  // The job is submitted, so a failed request must not fail the submission.
  const stored = await client.jobSpec?.(id).catch(() => undefined);
  return stored !== undefined && stored.fileTimes === undefined;
}

/**
 * The grid knows only the one job, so its error does not say which step of the file it refused. A grid up to data format 3 refuses
 * `notify`.
 */
function namingStep(error: unknown, step: string | undefined): unknown {
  if (error instanceof GridError && error.message.includes('unknown field notify'))
    return new GridError(error.code, 'the coordinator is too old for notices', { path: 'notify', fix: 'upgrade it, or name no target' });
  if (step === undefined || !(error instanceof GridError) || error.path === undefined) return error;
  const { code, message, path, fix } = error;
  const text = message.startsWith(`${path}: `) ? message.slice(path.length + 2) : message;
  return new GridError(code, text, { path: `jobs.${step}.${path}`, cause: error, ...(fix !== undefined && { fix }) });
}

/** Uploads without submitting. */
export async function uploadJobs(client: SubmitClient, jobs: readonly PackedJob[], listener: SubmitListener = {}): Promise<Uploaded> {
  const objects = distinct(jobs.flatMap((job) => job.objects));
  const sent = await uploadAll(client, objects, listener);
  return {
    files: jobs.reduce((total, job) => total + job.files, 0),
    bytes: jobs.reduce((total, job) => total + job.bytes, 0),
    objects: objects.length,
    leftOut: jobs.flatMap((job) => job.leftOut),
    parts: jobs
      .flatMap((job) => job.parts)
      .map(({ label, contents, objects: all }) => {
        const own = distinct(all);
        return { label, contents, bytes: sizeOf(own), sentBytes: own.reduce((sum, { ref }) => sum + (sent.get(ref.sha256) ?? 0), 0) };
      }),
  };
}

function distinct(objects: readonly PackedObject[]): PackedObject[] {
  return [...new Map(objects.map((object) => [object.ref.sha256, object])).values()];
}
