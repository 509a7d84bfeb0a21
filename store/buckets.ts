/** An external S3 bucket, and the tenant whose jobs read or write it. */
export interface BucketPlace {
  readonly tenant: string;
  readonly endpoint: string;
  readonly bucket: string;
}

/** An object of a bucket that was read: its bytes begin at `offset` in the stored object `object`. */
export interface BucketRead {
  readonly key: string;
  readonly etag: string;
  readonly version: string | null;
  readonly size: number;
  readonly sha256: string;
  readonly object: string;
  readonly offset: number;
}

/** The latest write of a key. */
export interface BucketWrite extends BucketPlace {
  readonly key: string;
  readonly sha256: string;
  /** A random id in the object's metadata, which identifies a write of unknown outcome. Null once it is known to have succeeded. */
  readonly writeId: string | null;
  /** The ETag of the written object; until then, that of the object that it replaces. */
  readonly etag: string | null;
  /** The prefix and the id of the job that wrote it, and when (wall clock, ms). Null in rows from before these columns. */
  readonly prefix: string | null;
  readonly job: string | null;
  readonly at: number | null;
}

export interface BucketMethods {
  /** Replaces the rows of the same keys. A row does not keep its object from the sweep, and is deleted with it. */
  saveBucketReads(place: BucketPlace, reads: readonly BucketRead[]): Promise<void>;
  findBucketReads(place: BucketPlace, keys: readonly string[]): Promise<readonly BucketRead[]>;
  saveBucketWrite(write: BucketWrite): Promise<void>;
  findBucketWrite(place: BucketPlace, key: string): Promise<BucketWrite | null>;
  /** In key order: the writes for this prefix, and those without a prefix whose keys start with it. */
  listBucketWrites(place: BucketPlace, prefix: string): Promise<readonly BucketWrite[]>;
  /** Does nothing if the key has been written at another time since. */
  deleteBucketWrite(write: BucketWrite): Promise<void>;
}
