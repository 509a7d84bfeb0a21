import { BucketError, reasonOf } from '#actors/services/buckets/bucket-error.ts';
import { keepListed } from '#actors/services/chunks/chunk-lists.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import { splitBucketUrl } from '#contract/data/buckets.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { takesFileTimes } from '#contract/jobs/file-times.ts';
import { awaitedSources, awaitedUrls, type SealedSource } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { type Bundle, MAX_BUNDLES } from '#contract/jobs/process-fields.ts';
import { MIB, OBJECT_LIMIT, SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import { valueFactors } from '#contract/jobs/spec/shard-product.ts';
import { GridError } from '#runtime/errors.ts';
import { FileSetError } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { JobRow } from '#store/rows.ts';

import type { JobServices } from '../job.store.ts';
import { type Import, importObjects } from './bucket-files.ts';
import { bundleWithout } from './deleted-files.ts';
import { LostOutput, SourceBytes, UnusableSources } from './source-bytes.ts';
import { listSourceFiles, type SourceFile } from './source-files.ts';
import { bytesOf, groupBySize, matchSources, sizeOf, tableOf, withFolders } from './source-shards.ts';
import { storeTimes } from './source-times.ts';

/** Gives a job the files of its buckets and sources (the jobs in `from`). A match of `each` goes to one shard, other files to all. */

export type Reception = { readonly type: 'received'; readonly spec: JobSpec } | { readonly type: 'broken'; readonly reason: string };

/** Above this total, the shared bundles are marked `readOnly`. The mark is part of the settings that votes sign and `cache` compares. */
const MAX_WRITABLE_BYTES = 256 * MIB;
/** An output of this size whose files are all shared is a bundle as it is. */
const LARGE_OUTPUT_BYTES = 16 * MIB;
const LISTING_BYTES = 32 * MIB;
/** A bundle of this size and its listing fit one upload. A larger file is a bundle of its own. */
const MAX_BUNDLE_BYTES = SINGLE_UPLOAD_LIMIT - LISTING_BYTES;

/** Call this when the sources are done. The same outputs always give the same objects, so a repetition after a crash stores nothing new. */
export async function receiveSources(
  services: JobServices,
  { id: jobId, spec, tenant, submittedBy }: JobRow,
  options: Pick<Import, 'at' | 'signal' | 'onProgress'>,
): Promise<Reception> {
  const { store, objects } = services;
  const { at } = options;
  const ids = new Set(awaitedSources(spec));
  const hasUrls = awaitedUrls(spec).length > 0;
  if (ids.size === 0 && !hasUrls) return { type: 'received', spec };
  const jobs: JobRow[] = [];
  const sources: SealedSource[] = [];
  for (const id of ids) {
    const [job, manifest] = await Promise.all([store.findJob(id), store.findManifest(id)]);
    if (job?.state === 'done' && manifest === null) return { type: 'broken', reason: `its source ${id} was closed with no shards` };
    if (job === null || manifest === null) throw new Error(`job ${id} is gone, or not sealed`);
    jobs.push(job);
    sources.push({ job: id, manifest: sha256Hex(Buffer.from(manifest.body)) });
  }
  await admitBytes({ store }, tenant, 0, at);
  const bytes = new SourceBytes(objects, (source, size) => keepListed(services, tenant, source, at, size));
  try {
    const { files, deleted } = await listSourceFiles(services, bytes, jobs);
    const uploaded = await mapBounded(spec.bundles ?? [], 1, (bundle) => bundleWithout(bytes, bundle, deleted));
    const hasLostFiles = uploaded.some((bundle, n) => bundle !== spec.bundles?.[n]);
    const read = hasUrls
      ? await importObjects({ ...options, services, tenant, submittedBy, id: jobId, bytes }, spec.buckets ?? {})
      : undefined;
    const { each, values } = 'each' in spec.shards ? spec.shards : {};
    const keys = spec.buckets?.each?.map((url) => splitBucketUrl(url).key);
    const items = each === undefined ? [] : matchSources(keys && read ? read.each : files, keys ?? each);
    const own = new Set(items.flatMap((item) => item.files));
    // If the shards are a command's files, its standard output would only be a stray file beside each of them.
    const divided = new Set(files.flatMap((file) => (own.has(file) && file.output.kind === 'changes' ? file.output.job : [])));
    const shared = files.filter((file) => !own.has(file) && !(file.output.kind === 'stdout' && divided.has(file.output.job)));
    const inputs: Bundle[] = [];
    for (const group of groupBySize(read?.inputs ?? [], bytesOf, OBJECT_LIMIT - LISTING_BYTES))
      inputs.push({ object: await bytes.putFileSet(group), readOnly: true });
    const bundles = [...(await bundlesFrom(bytes, shared, MAX_BUNDLES - (spec.bundles?.length ?? 0) - inputs.length)), ...inputs];
    const shards = each === undefined ? spec.shards : { table: await tableOf(bytes, items, valueFactors(values)) };
    const largestInput = items.reduce((largest, item) => Math.max(largest, sizeOf(item)), 0);
    const received = {
      sources,
      bundles,
      ...(each && { each, largestInput }),
      ...(values && { values }),
      ...(read && { imported: read.imported }),
    };
    const resolved = { ...spec, shards, received: { ...received, ...(hasLostFiles && { uploaded }) } };
    if (!takesFileTimes(spec)) return { type: 'received', spec: resolved };
    const times = await storeTimes(bytes, spec, [...shared, ...(read?.inputs ?? []), ...own]);
    return { type: 'received', spec: { ...resolved, received: { ...resolved.received, times } } };
  } catch (error) {
    if (error instanceof BucketError || (error instanceof GridError && ['BAD_SPEC', 'TOO_LARGE'].includes(error.code)))
      return { type: 'broken', reason: reasonOf(error) };
    if (error instanceof UnusableSources) return { type: 'broken', reason: error.message };
    if (error instanceof LostOutput) return { type: 'broken', reason: 'its uploaded files are missing in the store: submit it again' };
    if (error instanceof FileSetError) return { type: 'broken', reason: `the files of its sources cannot be combined: ${error.message}` };
    throw error;
  }
}

async function bundlesFrom(bytes: SourceBytes, files: readonly SourceFile[], room: number): Promise<Bundle[]> {
  const total = files.reduce((sum, file) => sum + bytesOf(file), 0);
  const whole = [...Map.groupBy(files, ({ output }) => output)]
    .filter(([output, shared]) => shared.length === output.entries && !shared.some(({ isMoved }) => isMoved))
    .flatMap(([output]) => (output.ref.size >= LARGE_OUTPUT_BYTES ? output : []))
    .sort((a, b) => b.ref.size - a.ref.size)
    .slice(0, Math.floor(room / 2));
  const rest = files.filter(({ output }) => !whole.includes(output));
  const groups = groupBySize(rest, bytesOf, MAX_BUNDLE_BYTES);
  if (whole.length + groups.length > room) {
    throw new UnusableSources(
      `the ${sizeText(total)} that its sources wrote do not fit into one working directory beside its \`inputs\`: divide them with \`each\``,
    );
  }
  const objects = whole.map(({ ref }) => ref);
  for (const group of groups) objects.push(await bytes.putFileSet(withFolders(group)));
  return objects.map((object) => ({ object, ...(total > MAX_WRITABLE_BYTES && { readOnly: true }) }));
}
