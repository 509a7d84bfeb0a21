import type { FailedFilesEvent } from '#actors/job/job-events.protocol.ts';
import { claimUploads, presignUpload } from '#actors/services/ownership/device-uploads.ts';
import type { Services } from '#actors/services.ts';
import { jobScopeOf } from '#contract/pools/job-scope.ts';
import { MIB } from '#contract/primitives.ts';
import type { JobRow } from '#store/rows.ts';

import type { LiveAttempt } from './shard.state.ts';

export type FailedFilesServices = Services<'grantObjects' | 'ownedObjects'>;

/**
 * Returns a function that permits the upload of what a failed attempt left. An agent must not be able to fill the object store, so
 * an attempt may upload one object within the job's output limit. Other offers get no reply. The attempt's last report refers to the object.
 */
export function failedFilesPermits(
  services: FailedFilesServices,
  job: JobRow,
): (attempt: LiveAttempt, event: FailedFilesEvent, at: number) => Promise<void> {
  const { outputs, changes, limits } = job.spec;
  const scope = jobScopeOf(job);
  return async (attempt, { from, message: { fence, files } }, at) => {
    const { sha256, size } = files;
    if ((outputs ?? changes) === undefined || size > limits.outputMiB * MIB || (attempt.failedFiles ?? sha256) !== sha256) return;
    attempt.failedFiles = sha256;
    const isUploaded = (await claimUploads(services, scope, [files], at)).has(sha256);
    from.uploadFailedFiles({ fence, files, ...(!isUploaded && { put: await presignUpload(services, scope, files, at) }) });
  };
}
