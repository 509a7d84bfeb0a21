import { buffer } from 'node:stream/consumers';

import { withBucket } from '#actors/services/buckets/bucket-access.ts';
import type { Bucket, BucketObject } from '#actors/services/buckets/bucket.ts';
import { findInput, findMatches, tooManyObjects } from '#actors/services/buckets/find-objects.ts';
import { claimObjects } from '#actors/services/ownership/claim-objects.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import { type ImportedObject, type JobBuckets, splitBucketUrl } from '#contract/data/buckets.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MAX_SOURCE_FILES } from '#contract/jobs/job-sources.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { StreamHash } from '#runtime/objects/stream-hash.ts';
import { comparePaths, parentsOf } from '#runtime/files/relative-path.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { jsonArray } from '#runtime/json-array.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { BucketRead } from '#store/buckets.ts';

import type { JobServices } from '../job.store.ts';
import { type SourceBytes, UnusableSources } from './source-bytes.ts';
import type { PlacedFile } from './source-files.ts';
import { groupBySize } from './source-shards.ts';

/** Copies the objects that a job names in buckets into the store. An object that is there with the same ETag is not read again. */

/** Smaller objects are joined into packs, each of which is one object in the store. */
const SMALL_BYTES = MIB;
const PACK_BYTES = 16 * MIB;
/** An object counts as at least this size in a pack, which bounds the requests that a restart repeats. */
const MIN_PACKED_BYTES = 16 * 1024;
const CONCURRENT = { small: 16, large: 4 };
const EMPTY: ObjectRef = { sha256: sha256Hex(new Uint8Array()), size: 0 };

export interface Import {
  readonly services: JobServices;
  readonly tenant: string;
  readonly submittedBy: string;
  /** The job's id. It stands for the hash in the reservation of storage, which the caller releases. */
  readonly id: string;
  readonly bytes: SourceBytes;
  readonly at: number;
  readonly signal: AbortSignal;
  readonly onProgress: (text: string) => void;
}

interface BucketFiles {
  /** Each list is in path order. */
  readonly inputs: readonly PlacedFile[];
  readonly each: readonly PlacedFile[];
  /** The list of all imported objects, as `ImportedObject`s. */
  readonly imported: ObjectRef;
}

type Copy = Omit<BucketRead, 'object'> & { readonly object: ObjectRef };

/** @throws BucketError, UnusableSources */
export async function importObjects(work: Import, buckets: JobBuckets): Promise<BucketFiles> {
  const { services, tenant, submittedBy, signal } = work;
  const named = (['inputs', 'each'] as const).flatMap((field) => (buckets[field] ?? []).map((url) => ({ field, ...splitBucketUrl(url) })));
  const files = { inputs: new Map<string, PlacedFile>(), each: new Map<string, PlacedFile>() };
  const imported = new Map<string, ImportedObject>();
  for (const [name, urls] of Map.groupBy(named, ({ bucket }) => bucket)) {
    await withBucket(services, { user: { tenant, name: submittedBy }, url: `s3://${name}`, signal }, async (bucket) => {
      work.onProgress(`lists s3://${name}`);
      const listed = new Map<string, BucketObject>();
      const keys = { inputs: new Set<string>(), each: new Set<string>() };
      for (const { field, key } of urls) {
        for (const object of await (field === 'inputs' ? findInput : findMatches)(bucket, key)) {
          listed.set(object.key, object);
          keys[field].add(object.key);
        }
        if (imported.size + listed.size > MAX_SOURCE_FILES) throw tooManyObjects();
      }
      for (const key of listed.keys()) {
        const other = imported.get(key);
        if (other !== undefined) throw new UnusableSources(`${other.url} and ${bucket.urlOf(key)} would be the same file: leave one out`);
      }
      for (const { key, etag, version, size, sha256, object, offset } of await copiesOf(work, bucket, [...listed.values()])) {
        imported.set(key, { url: bucket.urlOf(key), etag, ...(version !== null && { version }), size, sha256 });
        const file = {
          path: key,
          entry: { type: 'file', path: key, size, sha256, executable: false },
          object,
          offset,
          modifiedAt: listed.get(key)?.modifiedAt ?? work.at,
        } as const;
        for (const field of ['inputs', 'each'] as const) if (keys[field].has(key)) files[field].set(key, file);
      }
    });
  }
  for (const [path, { url }] of imported) {
    const [above] = parentsOf(path).flatMap((parent) => imported.get(parent) ?? []);
    if (above !== undefined) throw new UnusableSources(`${above.url} would be a file, and the folder of ${url}: leave one out`);
  }
  const inOrder = <T>(byPath: Map<string, T>): T[] => [...byPath].sort(([a], [b]) => comparePaths(a, b)).map(([, value]) => value);
  const list = [await buffer(jsonArray([inOrder(imported)]))];
  return { inputs: inOrder(files.inputs), each: inOrder(files.each), imported: await work.bytes.put(list) };
}

async function copiesOf(
  { services, tenant, id, bytes, at, onProgress }: Import,
  bucket: Bucket,
  listed: readonly BucketObject[],
): Promise<Copy[]> {
  const place = { tenant, endpoint: bucket.access.endpoint, bucket: bucket.access.name };
  const keys = listed.map(({ key }) => key);
  const known = new Map((await services.store.findBucketReads(place, keys)).map((row) => [row.key, row]));
  const refs = Array.from(known.values(), ({ object, offset, size }) => ({ sha256: object, size: offset + size }));
  const stored = await claimObjects(services, { tenant }, refs, at);
  const copies: Copy[] = [];
  const missing: BucketObject[] = [];
  for (const { key, size, etag } of listed) {
    const row = known.get(key);
    const object = row?.etag === etag && row.size === size ? stored.get(row.object) : undefined;
    if (size === 0) copies.push({ key, etag, version: null, ...EMPTY, object: EMPTY, offset: 0 });
    else if (row !== undefined && object !== undefined) copies.push({ ...row, object });
    else missing.push({ key, size, etag });
  }

  const total = missing.reduce((sum, { size }) => sum + size, 0);
  const quota = (await services.store.storageLevels()).get(tenant)?.quotaBytes ?? Infinity;
  if (total > quota)
    throw new UnusableSources(
      `the ${sizeText(total)} from s3://${place.bucket} exceed the tenant’s whole storage quota of ${sizeText(quota)}: read less, or ask an admin to run \`corpgrid tenants set ${tenant} --storage SIZE\``,
    );
  if (total > 0) await admitBytes(services, tenant, { sha256: id, size: total }, at);
  // Otherwise each new try would read them again, until the disk is full.
  if (total > 0 && (await services.objects.hasRoom?.(total)) === false)
    throw new UnusableSources(`the grid’s store has no room for ${sizeText(total)} from s3://${place.bucket}: ask an admin to free space`);
  let done = 0;
  /** `read` is complete when `contents` has ended. */
  function open(object: BucketObject) {
    const read = { ...object, version: null as string | null, sha256: '' };
    async function* contents(): AsyncGenerator<Uint8Array> {
      using hash = new StreamHash();
      for await (const chunk of bucket.read(object, (version) => (read.version = version))) {
        await hash.update(chunk);
        onProgress(`reads s3://${place.bucket}: ${Math.floor((100 * (done += chunk.length)) / total)} % of ${sizeText(total)}`);
        yield chunk;
      }
      read.sha256 = await hash.digest();
    }
    return { read, contents: contents() };
  }
  async function record(object: ObjectRef, opened: readonly ReturnType<typeof open>[]): Promise<void> {
    let end = 0;
    const rows = opened.map(({ read }) => ({ ...read, object: object.sha256, offset: (end += read.size) - read.size }));
    await services.store.saveBucketReads(place, rows);
    copies.push(...rows.map((row) => ({ ...row, object })));
  }

  const { small = [], large = [] } = Object.groupBy(missing, ({ size }) => (size < SMALL_BYTES ? 'small' : 'large'));
  for (const group of groupBySize(small, ({ size }) => Math.max(size, MIN_PACKED_BYTES), PACK_BYTES)) {
    const opened = group.map(open);
    await record(await bytes.put(await mapBounded(opened, CONCURRENT.small, ({ contents }) => buffer(contents))), opened);
  }
  await mapBounded(large.map(open), CONCURRENT.large, async (one) => record(await bytes.put(one.contents, one.read.size), [one]));
  return copies;
}
