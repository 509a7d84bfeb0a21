import { z } from 'zod';

import type { JobBuckets } from '../data/buckets.ts';
import { type ObjectRef, Sha256 } from '../primitives.ts';
import type { Bundle } from './process-fields.ts';
import type { ValueSources } from './spec/shard-product.ts';

/**
 * A job with `from` starts with the output files of other jobs, its sources. When they are done, the coordinator turns those files into
 * bundles and a shard table, so an agent runs such a job like one with local files. It does the same with the objects of buckets.
 */

/** The coordinator holds the list of these files in memory while the job starts. */
export const MAX_SOURCE_FILES = 100_000;

/** One shard for each file of the sources that matches, or folder if the pattern ends in `/`. */
export const SourcePatterns = z
  .array(
    z
      .string()
      .min(1)
      .max(4096)
      .refine(
        (pattern) => !pattern.startsWith('/') && !pattern.split('/').includes('..'),
        'with `from`, a pattern matches the outputs of those jobs: write it relative to their working directory',
      ),
  )
  .min(1)
  .max(64, 'with `from`, expected at most 64 patterns: use a wildcard, in quotes');

/** A source as a manifest names it. `manifest` is the hash of that job's own manifest, whose root covers its outputs. */
export const SealedSource = z.strictObject({ job: z.uuid(), manifest: Sha256 });
export type SealedSource = z.infer<typeof SealedSource>;

/** What a job took from its sources. */
export interface Received {
  readonly sources: readonly SealedSource[];
  /** The files that all shards get. */
  readonly bundles: readonly Bundle[];
  /** Replaces the job's own `bundles` if a source has deleted some of their files. */
  readonly uploaded?: readonly Bundle[] | undefined;
  /** The patterns and the values that the job's shard table has replaced. */
  readonly each?: readonly string[] | undefined;
  readonly values?: ValueSources | undefined;
  /** The size of the largest shard's own input, in bytes. */
  readonly largestInput?: number | undefined;
  /** The list of the objects that were read from buckets. */
  readonly imported?: ObjectRef | undefined;
  /**
   * Lists of file modification times. `own` has the received files, and votes sign it. `all` adds the uploaded files, and agents get it.
   */
  readonly times?: { readonly own: ObjectRef; readonly all: ObjectRef } | undefined;
}

interface Fields {
  readonly from?: readonly string[] | undefined;
  readonly buckets?: JobBuckets | undefined;
  readonly received?: Received | undefined;
  readonly bundles?: readonly Bundle[] | undefined;
}

/** The sources whose files the job has not taken yet. Afterwards it no longer depends on them. */
export function awaitedSources({ from = [], received }: Fields): readonly string[] {
  return received === undefined ? from : [];
}

/** The URLs in buckets that the job has not read yet. */
export function awaitedUrls({ buckets, received }: Pick<Fields, 'buckets' | 'received'>): string[] {
  return received === undefined ? [...(buckets?.inputs ?? []), ...(buckets?.each ?? [])] : [];
}

/** Why a spec's `buckets` do not fit its other fields, or null. */
export function bucketsProblem({ buckets, shards, merge }: Fields & { readonly shards: object; readonly merge?: unknown }): string | null {
  if (merge !== undefined && awaitedUrls({ buckets }).length > 0)
    return 'inputs in a bucket cannot be combined with `merge`: merge in a further job';
  if (buckets?.prune === true && buckets.out === undefined)
    return '`prune` deletes earlier results in a bucket: name their prefix in `out`';
  const isPlaceholder = buckets?.each === undefined || ('each' in shards && JSON.stringify(shards.each) === JSON.stringify(buckets.each));
  return isPlaceholder ? null : '`shards.each` must have the same patterns as `buckets.each`';
}

/** The file sets that every shard finds. The sources' files come last, so they replace uploaded files with the same path. */
export function bundlesOf({ bundles = [], received }: Fields): Bundle[] {
  return [...(received?.uploaded ?? bundles), ...(received?.bundles ?? [])];
}
