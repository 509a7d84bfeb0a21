import type { Submitter } from '#actors/job/jobs.protocol.ts';
import { personName } from '#contract/api/person.ts';
import type { NamedObject } from '#contract/jobs/spec-objects.ts';
import { GridError } from '#runtime/errors.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { ObjectRef, Objects } from '#runtime/objects/objects.ts';
import type { ObjectOwnerMethods } from '#store/object-owners.ts';

/**
 * A tenant may name only objects that it uploaded or produced, and a submitter only its own among them. Any other object is missing for
 * them, whether it is stored or not.
 *
 * Clients upload with a signed PUT that the coordinator may never see, so an upload is staged per tenant and claimed when the tenant
 * first names it. Code that stores bytes for a tenant itself, such as a batch's results, calls `store.grantObjects` instead.
 */

export interface OwnershipServices {
  readonly store: ObjectOwnerMethods;
  readonly objects: Pick<Objects, 'head' | 'headStaged' | 'promoteStaged'>;
}

export interface ClaimingTenant {
  /** The tenant that will own the objects. */
  readonly tenant: string;
  /** The tenant of an admin who acts for `tenant`. Its objects may be named too. */
  readonly uploader?: string;
  /** The submitter whose objects alone may be named. */
  readonly person?: string | undefined;
}

/** Whose objects the caller may name for a tenant. */
export function claimingOf(by: Submitter, tenant = by.tenant): ClaimingTenant {
  const isPrivate = by.role === 'submitter' && by.sharesWork !== true && by.isGrid !== true;
  return isPrivate ? { tenant, person: personName(by.name) } : { tenant, uploader: by.tenant };
}

/** The owners that an upload gets. The first is the one whose objects may be named. A tenant's name has no slash. */
export function uploadOwners({ tenant, person }: ClaimingTenant): readonly [string, ...string[]] {
  return person === undefined ? [tenant] : [`${tenant}/${person}`, tenant];
}

/** The fix for a missing object of a job. */
export const SUBMIT_AGAIN =
  'submit the file of the job with `corpgrid submit`, or upload it yourself: POST /api/objects returns the upload URL';

/** Objects per database statement. A claim that is interrupted keeps the batches that it finished. */
const BATCH_SIZE = 2_000;
const MAX_PARALLEL_LOOKUPS = 32;

/**
 * Claims the objects for a tenant, and fails unless all of them are available to it with the stated size.
 *
 * @throws GridError OBJECT_MISSING with the path of the first object that is not
 */
export async function requireObjects(
  services: OwnershipServices,
  claiming: ClaimingTenant,
  named: readonly NamedObject[],
  at: number,
): Promise<void> {
  const available = await claimObjects(
    services,
    claiming,
    named.map(({ ref }) => ref),
    at,
  );
  for (const { path, ref } of named) {
    const stored = available.get(ref.sha256);
    if (stored === undefined)
      throw new GridError('OBJECT_MISSING', `${path}: object ${ref.sha256} has not been uploaded`, { path, fix: SUBMIT_AGAIN });
    if (stored.size !== ref.size) {
      throw new GridError('OBJECT_MISSING', `${path}: object ${ref.sha256} has ${stored.size} bytes, not ${ref.size}`, { path });
    }
  }
}

/**
 * Claims the tenant's staged uploads among `refs`. Returns those of `refs` that the tenant now owns and that are stored, by hash and with
 * their stored size. The sweep keeps them for two days, in which the caller makes something durable refer to them.
 */
export async function claimObjects(
  services: OwnershipServices,
  claiming: ClaimingTenant,
  refs: readonly ObjectRef[],
  at: number,
): Promise<ReadonlyMap<string, ObjectRef>> {
  const { tenant, uploader = tenant, person } = claiming;
  const owners = uploadOwners(claiming);
  const unique = [...new Map(refs.map((ref) => [ref.sha256, ref])).values()];
  const available = new Map<string, ObjectRef>();
  for (let start = 0; start < unique.length; start += BATCH_SIZE) {
    const batch = unique.slice(start, start + BATCH_SIZE);
    for (const ref of await claimBatch(services, owners, batch, at)) available.set(ref.sha256, ref);
    const rest = batch.filter(({ sha256 }) => !available.has(sha256));
    if ((uploader === tenant && person === undefined) || rest.length === 0) continue;
    const results = person === undefined ? undefined : await services.store.ownedObjects(tenant, hashesOf(rest), person);
    const shared = await claimBatch(
      services,
      [uploader],
      rest.filter(({ sha256 }) => results?.has(sha256) ?? true),
      at,
    );
    if (shared.length > 0) await services.store.grantObjects(owners, shared, at);
    for (const ref of shared) available.set(ref.sha256, ref);
  }
  return available;
}

/** Those of `refs` that the owner has to upload. It ignores staged uploads, so a new object costs no request to the object store. */
export async function missingObjects(
  services: OwnershipServices,
  claiming: ClaimingTenant,
  refs: readonly ObjectRef[],
  at: number,
): Promise<ObjectRef[]> {
  const ownedHashes = await services.store.ownedObjects(uploadOwners(claiming)[0], hashesOf(refs));
  const owned = refs.filter(({ sha256 }) => ownedHashes.has(sha256));
  const stored = await claimObjects(services, claiming, owned, at);
  // With another size, the stored copy is damaged or the request is wrong. The uploaded bytes decide.
  return refs.filter(({ sha256, size }) => stored.get(sha256)?.size !== size);
}

/**
 * The order makes concurrent and interrupted claims safe. Ownership is written before an upload leaves the staging area, and read after
 * the staging area was checked, so one of the two always shows the upload. The grant also precedes the lookup of the bytes, as the sweep
 * requires (store/objects.ts). The store is never asked about an object that the tenant does not own.
 */
async function claimBatch(
  { store, objects }: OwnershipServices,
  owners: readonly [string, ...string[]],
  refs: readonly ObjectRef[],
  at: number,
): Promise<ObjectRef[]> {
  const [owner] = owners;
  const staged = await lookUp(refs, (sha256) => objects.headStaged(owner, sha256));
  const stagedHashes = new Set(staged.map(({ sha256 }) => sha256));
  const others = refs.filter(({ sha256 }) => !stagedHashes.has(sha256));
  const ownedHashes = others.length === 0 ? new Set() : await store.ownedObjects(owner, hashesOf(others));
  const owned = [...staged, ...others.filter(({ sha256 }) => ownedHashes.has(sha256))];
  if (owned.length === 0) return [];
  await store.grantObjects(owners, owned, at);
  await objects.promoteStaged(owner, [...stagedHashes]);
  return lookUp(owned, (sha256) => objects.head(sha256));
}

async function lookUp(refs: readonly ObjectRef[], head: (sha256: string) => Promise<ObjectRef | null>): Promise<ObjectRef[]> {
  return (await mapBounded(refs, MAX_PARALLEL_LOOKUPS, ({ sha256 }) => head(sha256))).filter((ref) => ref !== null);
}

function hashesOf(refs: readonly ObjectRef[]): string[] {
  return refs.map(({ sha256 }) => sha256);
}
