import { buffer } from 'node:stream/consumers';

import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { hashChunk } from '#runtime/chunks/hash-chunk.ts';
import { StreamHash } from '#runtime/objects/stream-hash.ts';
import { GridError } from '#runtime/errors.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { fixedParts } from '#runtime/chunks/fixed-parts.ts';
import type { ByteRange, Objects } from '#runtime/objects/objects.ts';

/** The job fails with this message. Any other error is a fault of the moment, and the start is tried again. */
export class UnusableSources extends Error {}

/** An object of a source is missing, or has other bytes than its hash. */
export class LostOutput extends Error {}

/** An entry whose contents begin at `offset` in `object`. */
export interface StoredEntry {
  readonly entry: Entry;
  readonly object: ObjectRef;
  readonly offset: number;
}

/** Objects up to this size are read once and kept, until the budget is used. Files in other objects cost a request each. */
const CACHE_LIMITS = { objectBytes: 16 * MIB, totalBytes: 64 * MIB };
/** The store writes each chunk with a system call, so small parts are joined. */
const CHUNK_BYTES = 256 * 1024;

/** Stores a new object for the job's tenant, and protects it from the sweep until the job's spec names it. */
type StoreObject = (source: AsyncIterable<Uint8Array>, size?: number) => Promise<ObjectRef>;

/** Reads the outputs of a job's sources (the jobs in `from`), and stores the objects that are made from them, in bounded memory. */
export class SourceBytes {
  readonly #objects: Objects;
  readonly #store: StoreObject;
  readonly #kept = new Map<string, Buffer>();
  #keptBytes = 0;

  constructor(objects: Objects, store: StoreObject) {
    this.#objects = objects;
    this.#store = store;
  }

  put(parts: AsyncIterable<Uint8Array> | Iterable<Uint8Array>, size?: number): Promise<ObjectRef> {
    return this.#store(fixedParts(parts, CHUNK_BYTES), size);
  }

  /** @throws LostOutput */
  async *stream({ sha256 }: ObjectRef, range?: ByteRange): AsyncGenerator<Uint8Array> {
    try {
      const opened = await this.#objects.open(sha256, range);
      if (opened === null) throw new LostOutput();
      yield* opened.stream as AsyncIterable<Uint8Array>;
    } catch (error) {
      throw error instanceof GridError && error.status < 500 ? new LostOutput() : error;
    }
  }

  /** @throws LostOutput */
  async whole(object: ObjectRef): Promise<Buffer> {
    const bytes = await buffer(this.stream(object));
    if ((await hashChunk(bytes)) !== object.sha256) throw new LostOutput();
    return bytes;
  }

  /** The contents of a file, checked against its hash. @throws UnusableSources */
  async *contents({ entry, object, offset }: StoredEntry): AsyncGenerator<Uint8Array> {
    if (entry.type !== 'file' || entry.size === 0) return;
    try {
      const kept = (await this.#readCached(object))?.subarray(offset, offset + entry.size);
      using hash = new StreamHash();
      for await (const chunk of kept ? [kept] : this.stream(object, { first: offset, last: offset + entry.size - 1 })) {
        await hash.update(chunk);
        yield chunk;
      }
      if ((await hash.digest()) !== entry.sha256) throw new LostOutput();
    } catch (error) {
      if (!(error instanceof LostOutput)) throw error;
      throw new UnusableSources(`the file ${entry.path} of a source is damaged or missing in the store: run that job again`);
    }
  }

  /** The file set of these entries, which are in path order. */
  async *fileSet(files: readonly StoredEntry[]): AsyncGenerator<Uint8Array> {
    yield encodeListing(files.map(({ entry }) => entry));
    for (const file of files) yield* this.contents(file);
  }

  putFileSet(files: readonly StoredEntry[]): Promise<ObjectRef> {
    const listing = encodeListing(files.map(({ entry }) => entry));
    return this.put(
      this.fileSet(files),
      files.reduce((sum, { entry }) => sum + (entry.type === 'file' ? entry.size : 0), listing.length),
    );
  }

  async #readCached(object: ObjectRef): Promise<Buffer | undefined> {
    const known = this.#kept.get(object.sha256);
    if (known !== undefined || object.size > CACHE_LIMITS.objectBytes || this.#keptBytes + object.size > CACHE_LIMITS.totalBytes)
      return known;
    const bytes = await this.whole(object);
    this.#kept.set(object.sha256, bytes);
    this.#keptBytes += bytes.length;
    return bytes;
  }
}
