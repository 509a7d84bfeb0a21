import type { WorkScope } from '#contract/pools/pool-rules.ts';
import type { ObjectRef, Objects, SignedRequest } from '#runtime/objects/objects.ts';

import { claimObjects, type OwnershipServices } from './claim-objects.ts';

/**
 * Knowing a hash proves nothing, so an object that a device names as its result counts only after a staged upload. The proof is shared by
 * the jobs of one tenant with the same pools. The tenant's ownership would not do: it includes the data of the tenant's other pools.
 */

const UPLOAD_TTL_SECONDS = 3_600;

/** Stands in for a tenant, in the staging area and among the owners of an object. No tenant has a name of this form. */
function uploaderOf({ tenant, pools = [] }: WorkScope): string {
  return JSON.stringify(['devices', tenant, ...pools.toSorted()]);
}

/** Returns those of `refs` that devices have uploaded for this scope, by hash and with their stored size. The tenant then owns them. */
export async function claimUploads(
  services: OwnershipServices,
  scope: WorkScope,
  refs: readonly ObjectRef[],
  at: number,
): Promise<ReadonlyMap<string, ObjectRef>> {
  const proven = await claimObjects(services, { tenant: uploaderOf(scope) }, refs, at);
  if (proven.size > 0) await services.store.grantObjects(scope.tenant, [...proven.values()], at);
  return proven;
}

/** The upload of an object that `claimUploads` has not found. */
export function presignUpload(objects: Pick<Objects, 'presignPut'>, scope: WorkScope, ref: ObjectRef): Promise<SignedRequest> {
  return objects.presignPut(ref, UPLOAD_TTL_SECONDS, uploaderOf(scope));
}
