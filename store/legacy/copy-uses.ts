import type { ObjectRef } from '#contract/primitives.ts';

/** The `holder` of a copy that a client downloads. */
export const CLIENT = '';

/** Records who uses the copy of an object in a format of version 0.3.0. */
export interface CopyUseRow {
  readonly tenant: string;
  /** The name of what was copied. */
  readonly original: string;
  /** The id of a job, or `CLIENT`. */
  readonly holder: string;
  readonly copy: ObjectRef;
  readonly usedAt: number;
}

/** The largest total size of a tenant's copies. */
export interface CopyLimit {
  readonly bytes: number;
  /** The hashes of the copies that do not count. */
  readonly ignored: readonly string[];
}

/** A row does not keep its copy from the sweep, and is deleted with it. */
export interface CopyUseMethods {
  /**
   * Does nothing if the copy has no row in `objects`. Deletes the uses of the copy that are older than `forgetBefore`. Returns false
   * and records nothing if the copy exceeds `limit`. A tenant's calls with a limit run one at a time, also across coordinators.
   */
  recordCopyUse(row: CopyUseRow, forgetBefore: number, limit?: CopyLimit): Promise<boolean>;
  /** The uses of the tenant's copies, or of the copies of one original, the latest first. */
  copyUses(tenant: string, original?: string): Promise<readonly CopyUseRow[]>;
  /** The tenants that have used this copy. */
  copyTenants(sha256: string): Promise<readonly string[]>;
}
