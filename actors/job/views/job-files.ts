import type { JobFiles } from '#contract/api/retry.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';
import { FileSetError, readFileSet } from '#runtime/files/file-set.ts';
import type { ObjectReader } from '#runtime/objects/objects.ts';

/** Lists the files of a job. Only the listing at the start of each bundle is read. @throws GridError OBJECT_MISSING, BAD_BUNDLE */
export async function readJobFiles(
  objects: Pick<ObjectReader, 'open'>,
  { bundles = [], shards, run, outputs, stdin, from, buckets }: JobSpec,
): Promise<JobFiles> {
  const listed: JobFiles['bundles'][number][] = [];
  for (const bundle of bundles) {
    const { sha256 } = bundle.object;
    const opened = await objects.open(sha256);
    if (opened === null) throw new GridError('OBJECT_MISSING', `the bundle ${sha256} is missing from the store`);
    try {
      listed.push({ ...bundle, entries: await readFileSet(opened.stream, ({ entries }) => entries) });
    } catch (cause) {
      throw cause instanceof FileSetError ? new GridError('BAD_BUNDLE', `the bundle ${sha256} is invalid: ${cause.message}`) : cause;
    }
  }
  // The shard table is left out if the coordinator generated it from other jobs' outputs or a bucket, because it was not submitted.
  const isTableGenerated = (from ?? buckets?.each) !== undefined && 'table' in shards && shards.table.placeFiles === true;
  return { bundles: listed, ...('table' in shards && !isTableGenerated && { table: shards.table }), run, outputs, stdin };
}
