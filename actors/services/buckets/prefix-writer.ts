import { randomUUID } from 'node:crypto';
import { buffer } from 'node:stream/consumers';

import { RECORDS } from '#contract/jobs/results-layout.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { hashStream } from '#runtime/objects/stream-hash.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { BucketMethods, BucketPlace, BucketWrite } from '#store/buckets.ts';

import type { Bucket } from './bucket.ts';
import { BucketError } from './bucket-error.ts';

/**
 * Writes files below a prefix, and replaces or deletes only what it wrote there for the same tenant. A write is recorded before it starts,
 * and its ETag afterwards. In between, the object is known by the id of the write in its metadata, and by its hash.
 */

const CONCURRENT_REQUESTS = 16;
/** Files up to this size are held in memory, so that several are written at once. */
const SMALL_BYTES = 2 * MIB;

type File = ObjectRef & { readonly path: string };

/** `sha256` is null for an object whose replacement was interrupted. */
type OwnObject = Readonly<{ etag: string; writeId: string; sha256: string | null }>;
/** The job whose results are written, and the wall clock. */
/** `checkReplaced` throws if the recorded write must stay. */
type Author = Readonly<{ job: string; now: () => number; checkReplaced?: (row: BucketWrite) => void }>;
export type WriteStore = Pick<BucketMethods, 'findBucketWrite' | 'saveBucketWrite' | 'listBucketWrites' | 'deleteBucketWrite'>;

export class PrefixWriter {
  readonly #store: WriteStore;
  readonly #bucket: Bucket;
  readonly #prefix: string;
  readonly #author: Author;
  readonly #place: BucketPlace;
  readonly #pending = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;

  constructor(store: WriteStore, bucket: Bucket, prefix: string, author: Author) {
    this.#author = author;
    this.#store = store;
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#place = { tenant: bucket.access.tenant, endpoint: bucket.access.endpoint, bucket: bucket.access.name };
  }

  /** Checks, before any write, that no path holds an object that the grid did not write. @throws BucketError */
  async check(paths: readonly string[]): Promise<void> {
    await mapBounded(paths, CONCURRENT_REQUESTS, (path) => this.#replaceable(this.#prefix + path));
  }

  /** Reads `contents` to the end. The file may still be on its way until `flush`. */
  async add(file: File, contents: AsyncIterable<Uint8Array>): Promise<void> {
    while (this.#pending.size >= CONCURRENT_REQUESTS) await Promise.race(this.#pending);
    if (this.#failure !== undefined) throw this.#failure.error;
    if (file.size > SMALL_BYTES) return this.#write(file, contents);
    const writing: Promise<void> = this.#write(file, [await buffer(contents)])
      .catch((error: unknown) => void (this.#failure ??= { error }))
      .finally(() => this.#pending.delete(writing));
    this.#pending.add(writing);
  }

  async flush(): Promise<void> {
    await Promise.all(this.#pending);
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** The recorded writes for exactly this prefix, in key order. A prefix below it holds other results. */
  async writes(): Promise<BucketWrite[]> {
    const rows = await this.#store.listBucketWrites(this.#place, this.#prefix);
    const foldersOf = ({ key, prefix }: BucketWrite): string[] =>
      prefix === null ? parentsOf(key).filter(({ length }) => length >= this.#prefix.length) : [];
    // A write without a recorded prefix belongs to the nearest shards.json.
    const others = new Set<string>();
    for (const folder of new Set(rows.flatMap(foldersOf)))
      if (await this.#store.findBucketWrite(this.#place, `${folder}/${RECORDS.shards}`)) others.add(folder);
    return rows.filter((row) => !foldersOf(row).some((folder) => others.has(folder)));
  }

  /** Returns the writes whose objects still exist unchanged. With `remove`, also deletes these objects. */
  async unchanged(rows: readonly BucketWrite[], { remove = false } = {}): Promise<BucketWrite[]> {
    const found = await mapBounded(rows, CONCURRENT_REQUESTS, async (row) => {
      const own = await this.#inspect(row.key);
      if (own === 'free' && row.writeId === null) await this.#store.deleteBucketWrite(row);
      if (own === 'free' || own === 'foreign') return [];
      if (!remove) return [row];
      // Another job may have taken the key since the rows were read.
      if ((await this.#store.findBucketWrite(this.#place, row.key))?.at !== row.at) return [];
      await this.#bucket.remove(row.key, own);
      await this.#store.deleteBucketWrite(row);
      return [row];
    });
    return found.flat();
  }

  async #write({ path, size, sha256 }: File, contents: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    const key = this.#prefix + path;
    const own = await this.#replaceable(key);
    const earlier = own && (await this.#store.findBucketWrite(this.#place, key));
    if (earlier) this.#author.checkReplaced?.(earlier);
    const write = { ...this.#place, key, sha256, prefix: this.#prefix, job: this.#author.job, at: this.#author.now() };
    if (own?.sha256 === sha256) {
      for await (const chunk of contents) void chunk;
      return this.#store.saveBucketWrite({ ...write, writeId: null, etag: own.etag });
    }
    const row = { ...write, writeId: randomUUID(), etag: own?.etag ?? null };
    await this.#store.saveBucketWrite(row);
    const etag = await this.#bucket.write({ key, size, writeId: row.writeId, replaces: row.etag }, contents);
    await this.#store.saveBucketWrite({ ...row, writeId: null, etag });
  }

  async #inspect(key: string): Promise<OwnObject | 'free' | 'foreign'> {
    const found = await this.#bucket.head(key);
    if (found === null) return 'free';
    const { etag, writeId } = found;
    // An ETag may be a hash of the contents, which somebody else's copy has too.
    if (writeId === undefined) return 'foreign';
    const row = await this.#store.findBucketWrite(this.#place, key);
    if (row?.writeId !== writeId)
      return row?.etag === etag ? { etag, writeId, sha256: row.writeId === null ? row.sha256 : null } : 'foreign';
    // The ETag of this write was never recorded, and some tools keep the metadata of an object that they edit.
    const { sha256 } = await hashStream(this.#bucket.read(found, () => {}));
    return sha256 === row.sha256 ? { etag, writeId, sha256: row.sha256 } : 'foreign';
  }

  /** Null if the key is free. */
  async #replaceable(key: string): Promise<OwnObject | null> {
    const own = await this.#inspect(key);
    if (own !== 'foreign') return own === 'free' ? null : own;
    throw new BucketError('CONFLICT', `${this.#bucket.urlOf(key)} exists, and CorpGrid did not write it`, {
      fix: 'delete that object, or choose another prefix',
    });
  }
}
