import type { ResultPart } from '#contract/api/shard-reports.ts';
import type { OldJobsOrder, OldJobsQuery } from '#contract/api/upkeep/old-jobs.ts';
import type { ObjectRef } from '#contract/primitives.ts';

import type { ApiRequest, RouteCalls } from './transport.ts';

/** Where clients send a batch. Its body is a stream, which the typed routes cannot send. */
export const BATCH_UPLOADS = '/api/objects/batch';
/** Likewise for one object. */
export const wholeUploadPath = ({ sha256, size }: ObjectRef): string => `/api/objects/${sha256}?size=${size}`;
/** Signed URLs need no key, and may be those of S3. */
export const uploadNeedsKey = (url: string): boolean => url.startsWith('/api/');

/** Uploads, chunk lists, buckets and storage. */
export function dataRoutes({ call, open, download }: RouteCalls) {
  return {
    /** Says whether the key's tenant has the object, and otherwise how to upload it. */
    offerObject: (ref: ObjectRef, signal?: AbortSignal) => call('POST /api/objects', { body: ref, signal }),
    /** The hashes of those objects that the key's tenant has to upload. */
    missingObjects: (objects: readonly ObjectRef[], signal?: AbortSignal) =>
      call('POST /api/objects/missing', { body: { objects }, signal }),
    /** A batch with the outputs or the attachments of these shards. The caller checks their hashes. */
    outputBatch: (id: string, shards: readonly number[], options: Pick<ApiRequest, 'signal' | 'headers'>, part?: ResultPart['part']) =>
      download('GET /api/jobs/:id/output-batch', { params: { id }, query: { shards: shards.join(), part }, ...options }),
    /** Like `openReceipts`, for a caller that reads the bytes. */
    downloadReceipts: (id: string) => download('GET /api/jobs/:id/receipts', { params: { id } }),
    /** Like `output` or `attachment`, for a caller that reads the bytes. */
    downloadOutput: (
      id: string,
      index: number,
      options: Pick<ApiRequest, 'signal' | 'range' | 'headers'> & { query?: { checked: false } },
      part: ResultPart['part'] = 'output',
    ) => download(`GET /api/jobs/:id/shards/:index/${part}`, { params: { id, index }, ...options }),
    /** The chunk list of a shard's output or attachment. The grid answers NOT_FOUND if it has none. */
    outputChunks: (id: string, index: number, signal?: AbortSignal, part?: ResultPart['part']) =>
      open('GET /api/jobs/:id/shards/:index/chunks', { params: { id, index }, query: { part }, signal }),
    /** Writes the results of a sealed job to a bucket. A repeated request continues an interrupted one. */
    exportResults: (id: string, out: string, signal?: AbortSignal, prune = false) =>
      call('POST /api/jobs/:id/export', { params: { id }, body: { out, ...(prune && { prune }) }, isSlow: true, signal }),
    /** The list of the objects that a job has read from buckets. It is not parsed, because the job's manifest has its hash. */
    openImported: (id: string) => open('GET /api/jobs/:id/imported', { params: { id } }),
    /** For an admin key all tenants, or the named one; other keys see their own. */
    tenantStorage: (tenant?: string, largest?: number) => call('GET /api/storage', { query: { tenant, largest } }),
    unusedObjects: () => call('GET /api/objects/unused', { isSlow: true }),
    previewOldJobs: (query: OldJobsQuery, signal?: AbortSignal) => call('GET /api/old-jobs', { query, isSlow: true, signal }),
    /** Returns the number of deleted jobs, and reports it meanwhile to `onProgress`. */
    async deleteOldJobs(body: OldJobsOrder, onProgress?: (jobs: number) => void): Promise<number> {
      for (let deleted = 0; ; onProgress?.(deleted)) {
        const { jobs, hasMore } = await call('POST /api/old-jobs/delete', { body, isSlow: true });
        deleted += jobs;
        if (!hasMore) return deleted;
      }
    },
    /** Stops counting the tenant's uploads that nothing uses. */
    discardUploads: (tenant?: string) => call('DELETE /api/storage/uploads', { query: { tenant } }),
  };
}
