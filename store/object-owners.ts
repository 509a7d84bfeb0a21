import type { ObjectRef } from '#contract/primitives.ts';

/** Which tenants may name an object. Storage is deduplicated, so an object can have several owners. They are deleted with the object. */
export interface ObjectOwnerMethods {
  /** Makes each tenant an owner of the objects and, like `recordObjects`, protects them from the sweep. Idempotent. */
  grantObjects(tenants: string | readonly string[], objects: readonly ObjectRef[], at: number): Promise<void>;
  /**
   * The given hashes that the tenant owns. Their bytes may still be missing.
   *
   * @param madeFor only the results of this person's jobs, and the environments that the grid has built for the tenant
   */
  ownedObjects(tenant: string, hashes: readonly string[], madeFor?: string): Promise<ReadonlySet<string>>;
}
