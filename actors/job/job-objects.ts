import type { Services } from '#actors/services.ts';
import { claimingOf, uploadOwners } from '#actors/services/ownership/claim-objects.ts';
import { lacksInputs } from '#contract/api/upload-status.ts';
import { type NamedObject, shardInputsOf, sharedObjectsOf } from '#contract/jobs/spec-objects.ts';
import type { JobRow } from '#store/rows.ts';

import type { Submitter } from './jobs.protocol.ts';

/** The objects that a job was admitted with. A job that is submitted before its inputs may name anyone's objects among the others. */
export function admittedObjectsOf(job: Pick<JobRow, 'spec' | 'upload'>): NamedObject[] {
  return [...sharedObjectsOf(job.spec), ...shardInputsOf(job.spec).slice(0, lacksInputs(job) ? job.upload.objects : undefined)];
}

/** Lets the owner of a job name its objects, which a former owner or the grid may have stored. */
export async function shareObjects(
  store: Pick<Services['store'], 'grantObjects'>,
  job: Pick<JobRow, 'spec' | 'upload' | 'tenant'>,
  by: Submitter,
  at: number,
): Promise<void> {
  const claiming = claimingOf(by, job.tenant);
  if (claiming.person === undefined) return;
  const refs = admittedObjectsOf(job).map(({ ref }) => ref);
  await store.grantObjects(uploadOwners(claiming), refs, at);
}
