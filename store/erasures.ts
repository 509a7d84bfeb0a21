import type { DataScope, EraseOrder } from '#contract/agent/erasure-link.ts';
import type { ErasureSummary } from '#contract/api/erasures.ts';

export interface ErasureRow extends Readonly<Omit<ErasureSummary, 'waiting' | 'unable'>> {
  /** The devices that have not confirmed, sorted. */
  readonly open: readonly string[];
}

export interface ErasureFilter {
  readonly id?: string | undefined;
  readonly tenant?: string | undefined;
  readonly device?: string | undefined;
  /** Only the erasures that a device, or the given one, has not confirmed. */
  readonly open?: boolean | undefined;
  readonly limit: number;
}

/**
 * Orders to erase data from machines. The erasure of a job has the job's id, and concerns every device that had a lease of it or fetched
 * its data for peers. `deleteJobs` orders one in its own transaction, and so do `seal` and `moveJob` when they end a job whose tenant has
 * `eraseAfterJob`. Ordering one again keeps its confirmations.
 */
export interface ErasureMethods {
  /** Does nothing unless the job exists and has ended. */
  orderJobErasure(job: string, at: number): Promise<void>;
  /** Records that a device will fetch an object of the job for its peers. Returns false if the job has ended; the device then must not. */
  noteSeed(job: string, device: string): Promise<boolean>;
  /** Does nothing if the id exists. */
  orderScopeErasure(order: { readonly id: string; readonly scope: DataScope }, device: string, at: number): Promise<void>;
  /** The orders that these devices have not confirmed: at most `limit` for each, the oldest first. */
  openErasures(devices: readonly string[], limit: number): Promise<ReadonlyMap<string, readonly EraseOrder[]>>;
  /** Ignores ids that do not concern the device, or that it has confirmed before. An erasure's last confirmation is an audit event. */
  confirmErasures(device: string, ids: readonly string[], at: number): Promise<void>;
  /** Newest first. */
  listErasures(filter: ErasureFilter): Promise<readonly ErasureRow[]>;
  /** The time of each confirmation, by device. */
  erasureConfirmations(id: string): Promise<ReadonlyMap<string, number>>;
  /** Deletes the erasures that were ordered before this time, except those that a device which is not revoked has yet to confirm. */
  pruneErasures(before: number): Promise<void>;
}

export function eraseOrderOf(id: string, scope: DataScope | null): EraseOrder {
  return scope === null ? { id, job: id } : { id, scope };
}
