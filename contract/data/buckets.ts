import { z } from 'zod';

import { pathProblem } from '#runtime/files/relative-path.ts';

/** The buckets of a tenant, as sources of inputs and as places for results. */

const SYNTAX = /^s3:\/\/([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])(?:\/(\P{Cc}{0,1024}))?$/u;

export function isBucketUrl(text: string): boolean {
  return text.startsWith('s3://');
}

/** The key is literal text, as for the AWS CLI: it is not percent-encoded, and has no query. */
export const BucketUrl = z.string().regex(SYNTAX, 'expected s3://BUCKET/KEY, such as s3://research/scans/');

/** @param url has passed `BucketUrl` */
export function splitBucketUrl(url: string): { readonly bucket: string; readonly key: string } {
  const [, bucket = '', key = ''] = SYNTAX.exec(url) ?? [];
  return { bucket, key };
}

/** The URL of a prefix, which ends in `/` whether or not it was typed. */
export function prefixUrl(url: string): string {
  return url.endsWith('/') ? url : `${url}/`;
}

/** A proxy or a server may resolve `..` and `//`, which would lead out of the prefix. */
export const PrefixUrl = BucketUrl.refine((url) => {
  const { key } = splitBucketUrl(prefixUrl(url));
  return key === '' || pathProblem(key.slice(0, -1)) === null;
}, 'expected a prefix without empty, `.` or `..` parts');

const Urls = z.array(BucketUrl).min(1).max(64);

/** The field `buckets` of a job spec. The coordinator reads the sources before the job starts, and writes the results before it ends. */
export const JobBuckets = z.strictObject({
  /** Objects and prefixes that every shard gets. */
  inputs: Urls.optional(),
  /** Patterns, with one shard for each match. */
  each: Urls.optional(),
  /** The prefix for the accepted results. */
  out: PrefixUrl.optional(),
  /** Deletes the files that earlier jobs wrote to `out`, and this one does not. */
 prune: z.boolean().optional(),
});
export type JobBuckets = z.infer<typeof JobBuckets>;

/** An element of the JSON array that a manifest's `imported` names: an object as it was read. */
export interface ImportedObject {
  readonly url: string;
  readonly etag: string;
  readonly version?: string;
  readonly size: number;
  readonly sha256: string;
}

/** The body of `POST /api/jobs/ID/export`. */
export const ExportOrder = z.strictObject({ out: PrefixUrl, prune: JobBuckets.shape.prune });
export type ExportOrder = z.infer<typeof ExportOrder>;

/** The response to an export. It also counts the files that an earlier try has written. */
export interface ExportedResults {
  readonly out: string;
  readonly files: number;
  readonly bytes: number;
 /** With `prune`: the number of files of earlier jobs that were deleted. */
 readonly pruned?: number;
 /** Present if files are missing, or if the prefix also holds files of other jobs. */
 readonly warnings?: readonly string[];
}

