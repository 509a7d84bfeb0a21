import { sizeText } from '../data/size-text.ts';
import type { JobUpload } from '../data/job-upload.ts';

/** The state of a job's upload, and its words in all clients. */

/** A client reports at least this often, also while no input has been completed. */
export const UPLOAD_REPORT_MS = 5_000;
/** Without a report for this long, an upload counts as stopped, and then its job fails. */
export const UPLOAD_STOPPED_MS = 15_000;
export const UPLOAD_ABANDONED_MS = 120_000;

export const REPEAT_SUBMISSION = 'submit the job again, which uploads only the rest';

interface MayUpload {
  readonly upload?: JobUpload | undefined;
}

export function lacksInputs<Job extends MayUpload>(job: Job): job is Job & { readonly upload: JobUpload & { readonly finishedAt: null } } {
  return job.upload?.finishedAt === null;
}

/** The number of shards that wait for the upload. `mapShards` excludes a merge shard. */
export function shardsWithoutInput(job: MayUpload, mapShards: number): number {
  return lacksInputs(job) ? mapShards - job.upload.readyShards : 0;
}

export function uploadedText({ bytes, totalBytes }: JobUpload): string {
  return `${sizeText(bytes)} of ${sizeText(totalBytes)}`;
}

/** Null unless an unfinished job lacks inputs. */
export function uploadText(job: MayUpload & { readonly finishedAt?: number | null }): string | null {
  if (!lacksInputs(job) || typeof job.finishedAt === 'number') return null;
  if (!job.upload.stopped) return `uploading its inputs: ${uploadedText(job.upload)}`;
  return `its upload has stopped at ${uploadedText(job.upload)}; the job fails after ${UPLOAD_ABANDONED_MS / 60_000} minutes without its client`;
}
