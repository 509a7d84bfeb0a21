import type { ExportedResults } from '#contract/data/buckets.ts';
import type { TenantStorage } from '#contract/data/storage.ts';
import type { ObjectOffer } from '#contract/data/uploads.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import { type Verbs, withQuery } from './transport.ts';

const job = (id: string): string => `/api/jobs/${encodeURIComponent(id)}`;

/** Uploads, chunk lists, buckets and storage. */
export function dataRoutes({ get, remove, post, json, open }: Verbs) {
  return {
    /** Says whether the key's tenant has the object, and otherwise how to upload it. */
    offerObject: (ref: ObjectRef, signal?: AbortSignal) => post<ObjectOffer>('/api/objects', ref, signal),
    /** The chunk list of a shard's output. The grid answers NOT_FOUND if it has none. */
    outputChunks: (id: string, index: number, signal?: AbortSignal) => open({ path: `${job(id)}/shards/${index}/chunks`, signal }),
    /** Writes the results of a sealed job to a bucket. A repeated request continues an interrupted one. */
    exportResults: (id: string, out: string, signal?: AbortSignal, prune = false) =>
      json({
        method: 'POST',
        path: `${job(id)}/export`,
        body: { out, ...(prune && { prune }) },
        isSlow: true,
        signal,
      }) as Promise<ExportedResults>,
    /** The list of the objects that a job has read from buckets, with the bytes that its manifest names. */
    openImported: (id: string) => open({ path: `${job(id)}/imported` }),
    /** For an admin key all tenants, or the named one; other keys see their own. */
    tenantStorage: (tenant?: string) => get<TenantStorage[]>('/api/storage', { tenant }),
    /** Stops counting the tenant's uploads that nothing uses. */
    discardUploads: (tenant?: string) => remove<TenantStorage>(withQuery('/api/storage/uploads', { tenant })),
  };
}
