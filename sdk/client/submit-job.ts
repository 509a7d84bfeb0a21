import type { SubmittedUpload } from '#contract/data/job-upload.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { lacksInputs } from '#contract/api/upload-status.ts';
import { takesFileTimes } from '#contract/jobs/file-times.ts';
import { startsBuildTool } from '#contract/jobs/stale-outputs.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridApi } from './grid-api.ts';
import { abandonUpload, lateInputsOf, uploadLateInputs } from './late-inputs.ts';
import type { PackedJob } from './pack-job.ts';
import type { PackedObject } from './pack/packed-object.ts';
import type { LeftOut } from './pack/left-out.ts';
import { sizeOf, uploadAll, type UploadClient, type UploadOptions } from './upload-all.ts';

/** A shorter upload before the submission is left out of the job's time. */
const NOTABLE_UPLOAD_SECONDS = 2;

/** Without `reportUpload`, everything is uploaded before the submission. */
export interface SubmitClient extends UploadClient, Pick<GridApi, 'submit'>, Partial<Pick<GridApi, 'reportUpload'>> {}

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

export interface SubmitListener extends Pick<UploadOptions, 'onBytes' | 'onUnreachable' | 'signal'> {
  /** Called for each job that the grid has accepted. It stays there even if a later one is not accepted. */
  readonly onAccepted?: ((job: JobSummary) => void) | undefined;
  /** Called only if the jobs exist while the inputs of the first are still being uploaded. */
  readonly onStarted?: (jobs: JobSummary[]) => void;
  /** Called once, after the last upload. */
  readonly onUploaded?: (uploaded: Uploaded) => void;
  /** Called with a warning that needs the local files, which the coordinator does not know. */
  readonly onWarning?: (text: string) => void;
}

/**
 * Uploads what the grid does not have, submits the jobs in order, and closes them. The first job may run during its upload, and fails if
 * that does. A repeated submission after a failure uploads only the rest. Returns one summary for each job, when the grid has everything.
 */
export async function submitPacked(client: SubmitClient, jobs: readonly PackedJob[], listener: SubmitListener = {}): Promise<JobSummary[]> {
  const { reportUpload } = client;
  const { signal } = listener;
  const startedAt = performance.now();
  const submitted: JobSummary[] = [];
  try {
    const late = reportUpload === undefined ? [] : lateInputsOf(jobs);
    const uploadRest = await uploadEarly(client, jobs, late, listener);
    const seconds = (performance.now() - startedAt) / 1_000;
    const upload = late.length > 0 || seconds >= NOTABLE_UPLOAD_SECONDS ? { seconds, continues: late.length > 0 } : undefined;
    for (const job of jobs) {
      const summary = await submitOne(client, job, listener, job === jobs[0] ? upload : undefined);
      submitted.push(summary);
      listener.onAccepted?.(summary);
    }
    const [job] = jobs;
    if (job === undefined || reportUpload === undefined || !submitted.some(lacksInputs)) {
      await uploadRest();
      return submitted;
    }
    listener.onStarted?.(submitted);
    return submitted.with(0, await uploadLateInputs({ job, late, upload: uploadRest, reportUpload, signal }));
  } catch (error) {
    const unfinished = submitted.find(lacksInputs);
    if (reportUpload && unfinished) await abandonUpload(reportUpload, unfinished.id, signal?.aborted === true ? null : error);
    throw error;
  } finally {
    for (const job of jobs) job.close();
  }
}

/** Uploads all objects but the `late` ones, and returns a function that uploads those once. */
async function uploadEarly(
  client: SubmitClient,
  jobs: readonly PackedJob[],
  late: readonly PackedObject[],
  listener: SubmitListener,
): Promise<(options?: UploadOptions) => Promise<void>> {
  const lateHashes = new Set(late.map(({ ref }) => ref.sha256));
  const early = objectsOf(jobs).filter(({ ref }) => !lateHashes.has(ref.sha256));
  const earlyBytes = sizeOf(early);
  const total = earlyBytes + sizeOf(late);
  const sent = await uploadAll(client, early, { ...listener, onBytes: (done) => listener.onBytes?.(done, total) });
  let isComplete = late.length === 0;
  if (isComplete) listener.onUploaded?.(describeUpload(jobs, sent));
  return async (options) => {
    if (isComplete) return;
    const rest = await uploadAll(client, late, {
      ...listener,
      ...options,
      onBytes: (done) => listener.onBytes?.(earlyBytes + done, total),
    });
    isComplete = true;
    listener.onUploaded?.(describeUpload(jobs, new Map([...sent, ...rest])));
  };
}

async function submitOne(
  client: SubmitClient,
  { id, spec, step, notify, timeReader }: PackedJob,
  { onWarning }: SubmitListener,
  upload: SubmittedUpload | undefined,
): Promise<JobSummary> {
  const submission = { id, spec, ...(upload && { upload }), ...(notify && { notify }) };
  const summary = await client.submit(submission).catch((error: unknown) => Promise.reject(namingStep(error, step)));
  // The coordinator warns about build tools.
  if (timeReader !== undefined && !takesFileTimes(spec) && !startsBuildTool(spec))
    onWarning?.(`all files of this job have the same time, because it has workers, so \`${timeReader}\` may act differently`);
  return summary;
}

/** The grid knows only the one job, so its error does not say which step of the file it refused. */
function namingStep(error: unknown, step: string | undefined): unknown {
  if (step === undefined || !(error instanceof GridError) || error.path === undefined) return error;
  const { code, message, path, fix } = error;
  const text = message.startsWith(`${path}: `) ? message.slice(path.length + 2) : message;
  return new GridError(code, text, { path: `jobs.${step}.${path}`, cause: error, ...(fix !== undefined && { fix }) });
}

/** Uploads without submitting. */
export async function uploadJobs(client: UploadClient, jobs: readonly PackedJob[], listener: SubmitListener = {}): Promise<Uploaded> {
  return describeUpload(jobs, await uploadAll(client, objectsOf(jobs), listener));
}

function describeUpload(jobs: readonly PackedJob[], sent: ReadonlyMap<string, number>): Uploaded {
  return {
    files: jobs.reduce((total, job) => total + job.files, 0),
    bytes: jobs.reduce((total, job) => total + job.bytes, 0),
    objects: objectsOf(jobs).length,
    leftOut: jobs.flatMap((job) => job.leftOut),
    parts: jobs
      .flatMap((job) => job.parts)
      .map(({ label, contents, objects: all }) => {
        const own = distinct(all);
        return { label, contents, bytes: sizeOf(own), sentBytes: own.reduce((sum, { ref }) => sum + (sent.get(ref.sha256) ?? 0), 0) };
      }),
  };
}

function objectsOf(jobs: readonly PackedJob[]): PackedObject[] {
  return distinct(jobs.flatMap((job) => job.objects));
}

function distinct(objects: readonly PackedObject[]): PackedObject[] {
  return [...new Map(objects.map((object) => [object.ref.sha256, object])).values()];
}
