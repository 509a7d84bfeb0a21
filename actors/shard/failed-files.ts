import type { FailedFilesEvent } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';

import type { LiveAttempt } from './shard.state.ts';

const UPLOAD_TTL_SECONDS = 3_600;

/**
 * Returns a function that permits the upload of a failed attempt's declared outputs. An agent must not be able to fill the object store, so
 * an attempt may upload one object within the job's output limit. Other offers get no reply. The attempt's last report refers to the object.
 */
export function failedFilesPermits(
  { store, objects }: Pick<Services<'recordObjects'>, 'store' | 'objects'>,
  { outputs, limits }: JobSpec,
): (attempt: LiveAttempt, event: FailedFilesEvent, at: number) => Promise<void> {
  const offered = new WeakMap<LiveAttempt, string>();
  return async (attempt, { from, message: { fence, files } }, at) => {
    const { sha256, size } = files;
    if (outputs === undefined || size > limits.outputMiB * MIB || (offered.get(attempt) ?? sha256) !== sha256) return;
    offered.set(attempt, sha256);
    await store.recordObjects([files], at);
    const put = (await objects.head(sha256)) === null ? { put: await objects.presignPut(files, UPLOAD_TTL_SECONDS) } : {};
    from.uploadFailedFiles({ fence, files, ...put });
  };
}
