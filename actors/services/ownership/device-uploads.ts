import { MAX_WHOLE_BYTES } from '#contract/data/uploads.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import type { WorkScope } from '#contract/pools/pool-rules.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { ObjectRef, Objects, SignedRequest } from '#runtime/objects/objects.ts';
import type { ObjectMethods } from '#store/objects.ts';

import { chunkedUploadUrl, UPLOAD_TTL_SECONDS } from '../chunks/upload-token.ts';
import { claimObjects, type OwnershipServices } from './claim-objects.ts';

/**
 * Knowing a hash does not prove having the bytes, so an object that a device names as its result counts only after a staged upload. The
 * proof is shared by the jobs of one tenant with the same pools. The tenant's ownership would not do: it includes the data of the tenant's
 * other pools.
 */

/** Stands in for a tenant, in the staging area and among the owners of an object. No tenant has a name of this form. */
export function uploaderOf({ tenant, pools = [] }: WorkScope): string {
  return JSON.stringify(['devices', tenant, ...pools.toSorted()]);
}

/** The owner of the chunk lists that devices upload. An upload reveals which chunks its owner has, so work for trusted devices has its own. */
export function listOwnerOf(scope: JobScope): string {
  return uploaderOf(scope) + (scope.needsTrust ? ' trusted' : '');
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

/**
 * Like `claimUploads`, for the outputs of votes. A failover of the database may have lost the proof of an upload that has left the staging
 * area, and the agent no longer has the output of an acknowledged vote. Such an object is stored but has no row, so nobody else has it.
 */
export async function claimVotedUploads(
  services: OwnershipServices & { readonly store: Pick<ObjectMethods, 'objectsWithRows'> },
  scope: WorkScope,
  refs: readonly ObjectRef[],
  at: number,
): Promise<ReadonlyMap<string, ObjectRef>> {
  const proven = await claimUploads(services, scope, refs, at);
  const rest = refs.filter(({ sha256 }) => !proven.has(sha256));
  if (rest.length === 0) return proven;
  const recorded = await services.store.objectsWithRows(rest.map(({ sha256 }) => sha256));
  for (const { sha256 } of rest) {
    const stored = recorded.has(sha256) ? null : await services.objects.head(sha256);
    if (stored !== null) await services.store.grantObjects(uploaderOf(scope), [stored], at);
  }
  return new Map([...proven, ...(await claimUploads(services, scope, rest, at))]);
}

/** The upload of an object that `claimUploads` has not found. A large one is uploaded in chunks. */
export async function presignUpload(
  { objects, key }: { readonly objects: Pick<Objects, 'presignPut'>; readonly key: KeyPair },
  scope: JobScope,
  ref: ObjectRef,
  at: number,
): Promise<SignedRequest> {
  if (ref.size <= MAX_WHOLE_BYTES) return objects.presignPut(ref, UPLOAD_TTL_SECONDS, uploaderOf(scope));
  const { tenant, pools, needsTrust } = scope;
  const object = { sha256: ref.sha256, size: ref.size };
  return { method: 'PUT', url: chunkedUploadUrl(key, { object, tenant, work: { pools, needsTrust } }, at), headers: {} };
}
