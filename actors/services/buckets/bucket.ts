import { setMaxListeners } from 'node:events';
import type { Readable } from 'node:stream';
import { setTimeout } from 'node:timers/promises';

import type { CompletedPart, S3 } from '@aws-sdk/client-s3';

import { MIB } from '#contract/primitives.ts';
import { md5Of } from '#runtime/objects/stream-hash.ts';
import { machineNetwork, type Network } from '#runtime/net/route.ts';
import { fixedParts, joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { withRetries } from '#runtime/with-retries.ts';

import { BucketError, requestError } from './bucket-error.ts';
import { contentTypeOf } from './content-type.ts';
import { type BucketAccess, connectToS3 } from './s3-connection.ts';

export interface BucketOptions {
  readonly signal: AbortSignal;
  /** The number of tries of each request while the server is unreachable. The default lasts three minutes. */
  readonly tries?: number | undefined;
  readonly network?: Network;
}

export interface BucketObject {
  readonly key: string;
  readonly size: number;
  readonly etag: string;
  /** The object's LastModified, in ms since 1970. */
  readonly modifiedAt?: number | undefined;
}

export interface Write {
  readonly key: string;
  readonly size: number;
  /** Stored as metadata, by which a write whose response was lost is recognized. */
  readonly writeId: string;
  /** The ETag that the key must have; null if it must not exist. */
  readonly replaces: string | null;
}

/** An object up to this size is written in one request. */
const PART_BYTES = 8 * MIB;
const MAX_PARTS = 10_000;
const WRITE_ID = 'corpgrid-write';
const RETRY = { tries: 11, firstMs: 250, maxMs: 60_000 };
const ABORT_MS = 10_000;

/** The requests to one bucket of a tenant. Each method throws a BucketError, or the reason of the signal. */
export class Bucket {
  readonly access: BucketAccess;
  readonly #s3: S3;
  readonly #options: BucketOptions;
  readonly #closed = new AbortController();

  constructor(access: BucketAccess, options: BucketOptions) {
    this.access = access;
    this.#options = options;
    setMaxListeners(0, options.signal, this.#closed.signal);
    this.#s3 = connectToS3(access, options.network ?? machineNetwork, this.#closed.signal);
  }

  close(): void {
    this.#s3.destroy();
    this.#closed.abort();
  }

  urlOf(key: string): string {
    return `s3://${this.access.name}/${key}`;
  }

  /** Fails unless the credentials may list this prefix. Without that right, S3 does not tell whether a key exists. */
  async probe(Prefix: string): Promise<void> {
    await this.#request(Prefix, (Bucket, http) => this.#s3.listObjectsV2({ Bucket, Prefix, MaxKeys: 1 }, http));
  }

  /** With a delimiter, keys that have it after the prefix are left out. */
  async *list(Prefix: string, Delimiter?: string): AsyncGenerator<BucketObject> {
    let ContinuationToken: string | undefined;
    do {
      const page = await this.#request(Prefix, (Bucket, http) =>
        this.#s3.listObjectsV2({ Bucket, Prefix, Delimiter, ContinuationToken }, http),
      );
      for (const { Key = '', Size = 0, ETag = '', LastModified } of page.Contents ?? [])
        yield { key: Key, size: Size, etag: quoted(ETag), modifiedAt: LastModified?.getTime() };
      ContinuationToken = page.NextContinuationToken || undefined;
      if (page.IsTruncated === true && ContinuationToken === undefined)
        throw new BucketError('BAD_CONFIGURATION', `${this.urlOf(Prefix)}: the server’s listing is incomplete`, {
          fix: 'it must support ListObjectsV2',
        });
    } while (ContinuationToken !== undefined);
  }

  /** Null if there is no such object. */
  async head(Key: string): Promise<(BucketObject & { readonly writeId: string | undefined }) | null> {
    const found = await this.#request(Key, (Bucket, http) => this.#s3.headObject({ Bucket, Key }, http)).catch((error: unknown) =>
      error instanceof BucketError && error.code === 'NOT_FOUND' ? null : Promise.reject(error),
    );
    if (found === null) return null;
    const { ContentLength: size = 0, ETag = '', LastModified, Metadata } = found;
    return { key: Key, size, etag: quoted(ETag), modifiedAt: LastModified?.getTime(), writeId: Metadata?.[WRITE_ID] };
  }

  /** Exactly the bytes that were listed. A broken response is continued. */
  async *read({ key: Key, size, etag }: BucketObject, onVersion: (version: string) => void): AsyncGenerator<Uint8Array> {
    const changed = (): BucketError =>
      new BucketError('CONFLICT', `${this.urlOf(Key)} changed while it was read`, { fix: 'try again when nothing writes to it' });
    for (let at = 0, failures = 0; at < size;) {
      const Range = at === 0 ? undefined : `bytes=${at}-`;
      const response = await this.#request(Key, (Bucket, http) => this.#s3.getObject({ Bucket, Key, Range, IfMatch: etag }, http));
      const { ETag = '', ContentLength, VersionId } = response;
      const body = response.Body as Readable;
      try {
        // Some servers ignore the condition.
        if (quoted(ETag) !== etag || (ContentLength ?? size - at) !== size - at) throw changed();
        if (VersionId !== undefined) onVersion(VersionId);
        for await (const chunk of body as AsyncIterable<Uint8Array>) {
          if ((at += chunk.length) > size) throw changed();
          failures = 0;
          yield chunk;
        }
        if (at < size) throw new Error('the response ended early');
      } catch (error) {
        await this.#waitOrThrow(error, Key, ++failures);
      } finally {
        body.destroy();
      }
    }
  }

  /** Returns the new ETag. The object appears only after `contents` has ended without an error. */
  async write(write: Write, contents: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<string> {
    const { key: Key, size, writeId, replaces } = write;
    const headers = { Metadata: { [WRITE_ID]: writeId }, ContentType: contentTypeOf(Key) };
    const condition = replaces === null ? { IfNoneMatch: '*' } : { IfMatch: replaces };
    /** The repetition of a request that had succeeded fails its own condition. */
    const commit = (send: Send<{ readonly ETag?: string | undefined }>): Promise<string> =>
      this.#request(Key, send).then(
        ({ ETag = '' }) => quoted(ETag),
        async (error: unknown) => {
          const found = error instanceof BucketError && error.code !== 'UNREACHABLE' ? await this.head(Key) : null;
          return found?.writeId === writeId ? found.etag : Promise.reject(error);
        },
      );
    if (size <= PART_BYTES) {
      const body = await withChecksum(await joinChunks(contents));
      return commit((Bucket, http) => this.#s3.putObject({ Bucket, Key, ...body, ...headers, ...condition }, http));
    }
    const { UploadId } = await this.#request(Key, (Bucket, http) => this.#s3.createMultipartUpload({ Bucket, Key, ...headers }, http));
    const upload = { Bucket: this.access.name, Key, UploadId };
    try {
      const Parts: CompletedPart[] = [];
      // Some servers require parts of equal size.
      for await (const Body of fixedParts(contents, Math.max(PART_BYTES, Math.ceil(size / MAX_PARTS)))) {
        const PartNumber = Parts.length + 1;
        const body = await withChecksum(Body);
        const { ETag } = await this.#request(Key, (_, http) => this.#s3.uploadPart({ ...upload, PartNumber, ...body }, http));
        Parts.push({ PartNumber, ETag });
      }
      // Some servers ignore the condition, and the upload may have taken hours.
      if (((await this.head(Key))?.etag ?? null) !== replaces)
        throw new BucketError('CONFLICT', `${this.urlOf(Key)} changed while it was written`, {
          fix: 'try again when nothing writes to it',
        });
      return await commit((_, http) => this.#s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts }, ...condition }, http));
    } catch (error) {
      await this.#s3.abortMultipartUpload(upload, { abortSignal: AbortSignal.timeout(ABORT_MS) }).catch(() => undefined);
      throw error;
    }
  }

  /** Deletes the object, unless it has changed. Some servers ignore the condition, so each try checks the object first. */
  async remove(Key: string, { etag, writeId }: { readonly etag: string; readonly writeId: string }): Promise<void> {
    await this.#request(Key, async (Bucket, http) => {
      const { ETag = '', Metadata } = await this.#s3.headObject({ Bucket, Key }, http);
      if (quoted(ETag) === etag && Metadata?.[WRITE_ID] === writeId) await this.#s3.deleteObject({ Bucket, Key, IfMatch: etag }, http);
    }).catch((error: unknown) => {
      if (!(error instanceof BucketError && ['NOT_FOUND', 'CONFLICT'].includes(error.code))) throw error;
    });
  }

  #request<T>(key: string, send: Send<T>): Promise<T> {
    return withRetries(
      () => send(this.access.name, { abortSignal: this.#options.signal }),
      (error, failures) => this.#waitOrThrow(error, key, failures),
    );
  }

  async #waitOrThrow(cause: unknown, key: string, failures: number): Promise<void> {
    const { signal, tries = RETRY.tries } = this.#options;
    signal.throwIfAborted();
    const error = requestError(cause, this.urlOf(key), this.access.endpoint);
    if (error.code !== 'UNREACHABLE' || failures >= tries) throw error;
    const ms = Math.min(RETRY.maxMs, RETRY.firstMs * 2 ** (failures - 1));
    await setTimeout(ms, undefined, { signal }).catch(() => signal.throwIfAborted());
    if (this.#closed.signal.aborted) throw error;
  }
}

type Send<T> = (bucket: string, http: { readonly abortSignal: AbortSignal }) => Promise<T>;

/** A bucket with Object Lock refuses a write without a checksum. MD5 is the checksum that every server knows. */
async function withChecksum(Body: Uint8Array): Promise<{ Body: Uint8Array; ContentMD5: string }> {
  return { Body, ContentMD5: await md5Of(Body) };
}

/** An ETag with its quotes. Some servers leave out the quotes in listings. */
function quoted(etag: string): string {
  return etag.endsWith('"') ? etag : `"${etag}"`;
}
