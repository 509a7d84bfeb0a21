import type { JobFiles } from '#contract/api/retry.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { type Bundle, fileSetsOf } from '#contract/jobs/process-fields.ts';
import { GridError } from '#runtime/errors.ts';
import { listingLimit, placeEntries } from '#runtime/files/file-set-parts.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { FileSetError, readFileSet } from '#runtime/files/file-set.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { ObjectReader } from '#runtime/objects/objects.ts';

const CONCURRENT_READS = 4;

/** Lists the files of a job. Only the listing at the start of each bundle is read. @throws GridError OBJECT_MISSING, BAD_BUNDLE */
export async function readJobFiles(
  objects: Pick<ObjectReader, 'open'>,
  { bundles = [], shards, run, outputs, stdin, from, buckets, fileRoles }: JobSpec,
): Promise<JobFiles> {
  const listed: JobFiles['bundles'][number][] = [];
  for (const bundle of bundles) listed.push({ ...bundle, entries: await listBundle(objects, bundle) });
  // The shard table is left out if the coordinator generated it from other jobs' outputs or a bucket, because it was not submitted.
  const isTableGenerated = (from ?? buckets?.each) !== undefined && 'table' in shards && shards.table.placeFiles === true;
  return {
    bundles: listed,
    ...('table' in shards && !isTableGenerated && { table: shards.table }),
    run,
    outputs,
    stdin,
    exclude: fileRoles?.exclude,
  };
}

/** @throws GridError OBJECT_MISSING, BAD_BUNDLE */
export async function listBundle(objects: Pick<ObjectReader, 'open'>, bundle: Bundle): Promise<Entry[]> {
  const counted = listingLimit();
  const listings = await mapBounded(fileSetsOf(bundle), CONCURRENT_READS, async ({ sha256, folder }) => {
    const opened = await objects.open(sha256);
    if (opened === null) throw new GridError('OBJECT_MISSING', `the bundle ${sha256} is missing from the store`);
    try {
      return await readFileSet(opened.stream, ({ entries }) => counted(placeEntries({ folder }, entries)));
    } catch (cause) {
      throw cause instanceof FileSetError ? new GridError('BAD_BUNDLE', `the bundle ${sha256} is invalid: ${cause.message}`) : cause;
    }
  });
  return listings.flat();
}
