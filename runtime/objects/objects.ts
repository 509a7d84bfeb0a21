import type { Readable } from 'node:stream';

/**
 * The object store: immutable bytes, named by their SHA-256. Storing the same bytes twice succeeds, and a reader can verify what it gets.
 * Large data bypasses the coordinator's messages through signed requests, which need no key but permit only what was signed.
 */
export interface Objects {
  /**
   * Stores bytes durably and returns their hash and size. Nothing is kept if it rejects.
   *
   * @throws GridError TOO_LARGE if there are more bytes than `expected.size` or the store's limit; HASH_MISMATCH if there are fewer or the
   * hash differs; BAD_REQUEST if `expected` is malformed
   */
  put(source: AsyncIterable<Uint8Array> | Uint8Array, expected?: Partial<ObjectRef>): Promise<ObjectRef>;
  /** `put` for an upload whose sender repeats it after a failure. It holds less in memory, and `source` must not reuse its buffers. */
  receive?(source: AsyncIterable<Uint8Array>, ref: ObjectRef): Promise<unknown>;
  /**
   * Stores small objects durably, and takes as long whether they were stored before or not. After a failure some may be stored.
   *
   * @throws GridError HASH_MISMATCH, before any is stored
   */
  putAll(objects: readonly HeldObject[]): Promise<void>;
  /** The hash and size that `put` would return. It is a method, because the simulation cannot wait for another thread. */
  refOf(source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<ObjectRef>;
  /** Begins a try to store this object, and finds what earlier tries of the same owner have left. */
  resume(owner: string, ref: ObjectRef): Promise<ResumedUpload>;
  /**
   * Returns the object's full size and a stream of its bytes or of the range; null if it does not exist. Read or destroy the stream,
   * because it holds an open file. The disk and S3 stores do not check the hash; `withVerifiedReads` adds that.
   *
   * @throws GridError BAD_REQUEST if the range is invalid or starts past the last byte
   */
  open(sha256: string, range?: ByteRange): Promise<{ readonly size: number; readonly stream: Readable } | null>;
  /** `open` for a reader that checks the hash itself. Absent if `open` does not check it. */
  readonly openUnchecked?: Objects['open'];
  /** The bytes of a small object, unchecked. Null if it does not exist or has another size. */
  read(ref: ObjectRef): Promise<Uint8Array | null>;
  /** Returns null if the object does not exist. */
  head(sha256: string): Promise<ObjectRef | null>;
  /** Reads the object, and returns whether it exists and still has this SHA-256. */
  verify(sha256: string): Promise<boolean>;
  /** Moves a damaged copy to `damaged/`, so that the object counts as missing and can be uploaded again. */
  quarantine(sha256: string): Promise<void>;
  isQuarantined(sha256: string): Promise<boolean>;
  /** Deletes the object and its quarantined copy. False when the object was not stored. */
  delete(sha256: string): Promise<boolean>;
  /** All objects, in no particular order. Objects that are added or deleted meanwhile may be missed. */
  list(): AsyncIterable<ObjectRef>;
  /** Deletes unfinished and staged uploads that were last written before this time (wall clock, ms). Returns their number. */
  endUploads(before: number, unfinishedBefore?: number): Promise<number>;
  /**
   * A request that stores exactly this object. With `stageFor`, the upload goes to that tenant's staging area instead, where only
   * `headStaged` sees it. A staged upload proves that the tenant has the bytes, even if the store had them before.
   */
  presignPut(ref: ObjectRef, ttlSeconds: number, stageFor?: string): Promise<SignedRequest>;
  /** Whether an upload of this size would fit now. Absent if the store cannot tell. */
  hasRoom?(bytes: number): Promise<boolean>;
  /** The size above which an object would not fit even an empty store. Absent if the store cannot tell. */
  capacity?(): Promise<number>;
  /** Whether little space is left, or too little for an object that was refused. Absent if the store cannot tell. */
  isShort?(): Promise<boolean>;
  /** The tenant's staged upload of this object, or null. */
  headStaged(tenant: string, sha256: string): Promise<ObjectRef | null>;
  /** Deletes the tenant's staged and unfinished uploads, unless one was written in the last ten minutes. Only a disk store has it. */
  discardIdleUploads?(tenant: string): Promise<void>;
  /** Moves the tenant's staged uploads into the store, durably, and replaces stored copies. Hashes that are not staged are ignored. */
  promoteStaged(tenant: string, hashes: readonly string[]): Promise<void>;
  /** A request that reads exactly this object, whole or in ranges. */
  presignGet(ref: ObjectRef, ttlSeconds: number): Promise<SignedRequest>;
  /** Like `presignGet`, but usable only after `restrictTo` (signed-url.ts) has bound it to a reader. Absent if `presignGet` allows that. */
  readonly presignRevocable?: Objects['presignGet'];
}

export interface ResumedUpload {
  /** Whether an earlier try has left the bytes from `start` up to, but not including, `end`. They may be wrong. */
  has(start: number, end: number): boolean;
  /** Reads a range for which `has` is true. It fails or ends early if the bytes were deleted meanwhile. */
  read(start: number, end: number): AsyncIterable<Uint8Array>;
  /**
   * Like `Objects.put`, and takes as long whether the object was stored before or not. After a failure other than HASH_MISMATCH, or a
   * crash, most of the parts that are `isUploaded` remain for the next try. Success deletes what all tries have left, as does `endUploads`.
   */
  put(parts: AsyncIterable<UploadPart>): Promise<void>;
}

export interface UploadPart {
  /** The producer never reuses this buffer, so the store may keep it or free it. */
  readonly bytes: Uint8Array;
  /** The bytes came from the uploader, and the store has no other copy. */
  readonly isUploaded: boolean;
}

export type ObjectReader = Pick<Objects, 'open' | 'head' | 'isQuarantined'>;

export interface ObjectRef {
  /** 64 lower-case hex digits. */
  readonly sha256: string;
  /** Bytes. */
  readonly size: number;
}

/** An object in memory. */
export interface HeldObject {
  readonly ref: ObjectRef;
  readonly bytes: Uint8Array;
}

export interface ByteRange {
  readonly first: number;
  /** Inclusive. If it is absent or past the end, the range extends to the end of the object. */
  readonly last?: number;
}

/** Everything that a client needs to send the request. */
export interface SignedRequest {
  readonly method: 'GET' | 'PUT';
  readonly url: string;
  readonly headers: Record<string, string>;
}

/** The key of an object in any store. */
export function objectKey(sha256: string): string {
  return `sha256/${sha256}`;
}

export function isSha256(text: unknown): text is string {
  return typeof text === 'string' && /^[0-9a-f]{64}$/.test(text);
}
