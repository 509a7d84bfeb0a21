import { claimingOf, type ClaimingTenant } from '#actors/services/ownership/claim-objects.ts';
import type { JobUpload, SubmittedUpload } from '#contract/data/job-upload.ts';
import { lacksInputs, REPEAT_SUBMISSION } from '#contract/api/upload-status.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { type NamedObject, shardInputsOf } from '#contract/jobs/spec-objects.ts';
import { GridError, isListed } from '#runtime/errors.ts';
import type { JobRow } from '#store/rows.ts';

import type { UploadOrder } from '../job.protocol.ts';

export function bytesOf(inputs: readonly NamedObject[]): number {
  return inputs.reduce((sum, { ref }) => sum + ref.size, 0);
}

/** The state of a job's upload at its submission. @throws GridError BAD_SPEC */
export function uploadAtSubmission(spec: JobSpec, { seconds, continues = false }: SubmittedUpload, at: number): JobUpload {
  if (continues && hasEffects(spec)) {
    throw new GridError('BAD_SPEC', 'a job with a network or secrets cannot start before all its inputs have arrived', {
      path: 'upload.continues',
      fix: 'upload them first, and leave this field out',
    });
  }
  const inputs = shardInputsOf(spec);
  const upload = { startedAt: at - Math.round(seconds * 1_000), totalBytes: bytesOf(inputs) };
  if (continues && inputs.length > 0) return { ...upload, finishedAt: null, objects: 0, bytes: 0, readyShards: 0 };
  return { ...upload, finishedAt: at, objects: inputs.length, bytes: upload.totalBytes, readyShards: mapShardCount(spec) };
}

/** Returns whose uploads count for a job with this number of inputs. @throws GridError NOT_FOUND, FORBIDDEN, BAD_REQUEST */
export function checkReport(job: JobRow, { by, objects, error }: UploadOrder, inputs: number): ClaimingTenant {
  if (by.role !== 'admin' && by.tenant !== job.tenant)
    throw new GridError('NOT_FOUND', `no job ${job.id}`, { fix: '`corpgrid jobs` lists them' });
  // Reports are not in the audit log, so they must not end someone else's job.
  if (error !== undefined && by.name !== job.submittedBy)
    throw new GridError('FORBIDDEN', 'only the job’s submitter can give up its upload', { path: 'error', fix: 'cancel the job instead' });
  if (lacksInputs(job) && objects > inputs) {
    const fix = 'count the entries of `shards.inputs` or `shards.table.packs`';
    throw new GridError('BAD_REQUEST', `objects: the job has only ${inputs} inputs`, { path: 'objects', fix });
  }
  // An admin shares the objects of its own tenant only with a job that it has submitted.
  return by.name === job.submittedBy || by.role !== 'admin' ? claimingOf(by, job.tenant) : { tenant: job.tenant };
}

/** Explains the failure of a retry, if the cause is the job's unfinished upload. */
export function retryError(job: JobRow, cause: unknown): unknown {
  if (!lacksInputs(job) || !isListed(cause) || cause.code !== 'OBJECT_MISSING') return cause;
  return new GridError('OBJECT_MISSING', `job ${job.id} ended before all its inputs were uploaded`, { fix: REPEAT_SUBMISSION, cause });
}
