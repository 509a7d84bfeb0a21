import { createHash, randomUUID } from 'node:crypto';
import type { Readable } from 'node:stream';

import {
  AbortMultipartUploadCommand,
  CompleteMultipartUploadCommand,
  CopyObjectCommand,
  CreateMultipartUploadCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  HeadBucketCommand,
  HeadObjectCommand,
  ListMultipartUploadsCommand,
  type ListMultipartUploadsCommandOutput,
  ListObjectsV2Command,
  type MultipartUpload,
  type _Object,
  PutObjectCommand,
  UploadPartCommand,
} from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';

import type { Clock } from '#runtime/actor/host.ts';
import { mapBounded } from '#runtime/map-bounded.ts';

import { boundsOf, checkedName, checkExpectation, checkPromise, checkRef, checkTtl, tooLarge } from './expectation.ts';
import { isSha256, objectKey, type ObjectRef, type Objects, type SignedRequest } from './objects.ts';
import { createS3Client } from './s3-client.ts';
import { statusOfS3, unreachable } from './s3-errors.ts';
import type { S3Settings } from './s3-settings.ts';
import { createPutSigner } from './s3-signed-put.ts';
import { stagingArea } from './staging.ts';

/**
 * Objects in an S3 bucket.
 *
 *   sha256/<hex>        an object. Nothing but its own bytes is ever written there, so a second write does no harm
 *   uploads/<random>    a large object whose hash is not known before its last byte; copied to its name, then deleted
 *   uploads/<area>/<hex>   a tenant's staged upload; copied and deleted when the tenant names it
 *   damaged/<hex>       a copy that failed its hash check
 *
 * The server itself refuses a signed upload with other bytes than it was signed for; see s3-signed-put.ts.
 */

export interface S3ObjectsOptions {
  readonly settings: S3Settings;
  readonly clock: Clock;
  /** Bytes of the largest object: 4 GiB unless told otherwise. S3 takes at most 5 GiB in one signed PUT and in one copy. */
  readonly maxSize?: number;
  /** Bytes that are held in memory of an upload, and sent at once. S3 wants 5 MiB at least. */
  readonly partSize?: number;
  /** How long in ms the server may take to say that the bucket is there: 15 s unless told otherwise. */
  readonly startMs?: number;
  /** How long in ms it may be silent in the middle of a request: 2 minutes unless told otherwise. Copying 4 GiB takes its time. */
  readonly silenceMs?: number;
}

export interface S3Objects extends Objects {
  /** Makes a signed test upload. @throws GridError UNREACHABLE when the server takes none */
  checkUploads(): Promise<void>;
  close(): void;
}

const FOUR_GIB = 4 * 1024 ** 3;
const EIGHT_MIB = 8 * 1024 ** 2;
/** S3 takes no more parts of one object. */
const MOST_PARTS = 10_000;
const MAX_PARALLEL_COPIES = 32;

/** @throws GridError UNREACHABLE when the server, the key or the bucket are not what the settings say */
export async function openS3Objects({
  settings,
  clock,
  maxSize = FOUR_GIB,
  partSize = EIGHT_MIB,
  startMs = 15_000,
  silenceMs = 120_000,
}: S3ObjectsOptions): Promise<S3Objects> {
  const { bucket: Bucket } = settings;
  const client = createS3Client(settings, silenceMs);
  const signer = createPutSigner(client, settings, clock);

  /** What the server answers; its failures in our words. */
  async function ask<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw unreachable(error, settings);
    }
  }

  /** Null when there is no such object. */
  async function askFor<T>(work: () => Promise<T>): Promise<T | null> {
    return ask(() => work().catch((error: unknown) => (statusOfS3(error) === 404 ? null : Promise.reject(error as Error))));
  }

  const keyOf = (sha256: string): string => objectKey(checkedName(sha256));
  const quarantineKeyOf = (sha256: string): string => `damaged/${checkedName(sha256)}`;
  const stagedKeyOf = (tenant: string, sha256: string): string => `uploads/${stagingArea(tenant)}/${checkedName(sha256)}`;

  async function sizeOf(sha256: string, Key = keyOf(sha256)): Promise<number | null> {
    const found = await askFor(() => client.send(new HeadObjectCommand({ Bucket, Key })));
    return found === null ? null : (found.ContentLength ?? 0);
  }

  async function open(sha256: string, Key = keyOf(sha256)): Promise<{ size: number; stream: Readable } | null> {
    const found = await askFor(() => client.send(new GetObjectCommand({ Bucket, Key })));
    return found === null ? null : { size: found.ContentLength ?? 0, stream: found.Body as Readable };
  }

  async function verify(sha256: string, Key = keyOf(sha256)): Promise<boolean> {
    const opened = await open(sha256, Key);
    if (opened === null) return false;
    const hash = createHash('sha256');
    for await (const chunk of opened.stream) hash.update(chunk as Uint8Array);
    return hash.digest('hex') === sha256;
  }

  /** Sends parts under `Key`; the object appears there when `finish` says so. */
  async function multipart(Key: string) {
    const { UploadId } = await ask(() => client.send(new CreateMultipartUploadCommand({ Bucket, Key })));
    const Parts: { PartNumber: number; ETag: string | undefined }[] = [];
    return {
      async part(Body: Uint8Array): Promise<void> {
        const PartNumber = Parts.length + 1;
        const { ETag } = await ask(() => client.send(new UploadPartCommand({ Bucket, Key, UploadId, PartNumber, Body })));
        Parts.push({ PartNumber, ETag });
      },
      finish: () => ask(() => client.send(new CompleteMultipartUploadCommand({ Bucket, Key, UploadId, MultipartUpload: { Parts } }))),
      abort: () => ask(() => client.send(new AbortMultipartUploadCommand({ Bucket, Key, UploadId }))),
    };
  }

  /** Moves what was uploaded under a random name to the one of its hash. */
  async function rename(from: string, to: string): Promise<void> {
    try {
      await ask(() => client.send(new CopyObjectCommand({ Bucket, Key: to, CopySource: `${Bucket}/${from}` })));
    } finally {
      await ask(() => client.send(new DeleteObjectCommand({ Bucket, Key: from })));
    }
  }

  async function moveIfPresent(from: string, to: string): Promise<void> {
    const copied = await askFor(() => client.send(new CopyObjectCommand({ Bucket, Key: to, CopySource: `${Bucket}/${from}` })));
    if (copied !== null) await ask(() => client.send(new DeleteObjectCommand({ Bucket, Key: from })));
  }

  async function put(source: AsyncIterable<Uint8Array> | Uint8Array, expected: Partial<ObjectRef> = {}): Promise<ObjectRef> {
    checkExpectation(expected, maxSize);
    const limit = Math.min(expected.size ?? maxSize, maxSize);
    const partBytes = Math.max(partSize, Math.ceil((expected.size ?? 0) / MOST_PARTS));
    const temporary = `uploads/${randomUUID()}`;
    const Key = expected.sha256 === undefined ? temporary : keyOf(expected.sha256);
    const hash = createHash('sha256');
    let size = 0;
    let held: Uint8Array[] = [];
    let heldSize = 0;
    let upload: Awaited<ReturnType<typeof multipart>> | null = null;
    try {
      for await (const chunk of source instanceof Uint8Array ? piecesOf(source, partBytes) : source) {
        size += chunk.length;
        if (size > limit) throw tooLarge(limit);
        hash.update(chunk);
        // A source may use its buffer again.
        held.push(Uint8Array.from(chunk));
        heldSize += chunk.length;
        if (heldSize < partBytes) continue;
        upload ??= await multipart(Key);
        // R2 requires that all parts but the last have the same size.
        let rest = Buffer.concat(held);
        for (; rest.length >= partBytes; rest = rest.subarray(partBytes)) await upload.part(rest.subarray(0, partBytes));
        held = [rest];
        heldSize = rest.length;
      }
      const ref = { sha256: hash.digest('hex'), size };
      checkPromise(ref, expected);
      if (upload === null) {
        const Body = Buffer.concat(held);
        await ask(() => client.send(new PutObjectCommand({ Bucket, Key: keyOf(ref.sha256), Body })));
        return ref;
      }
      if (heldSize > 0) await upload.part(Buffer.concat(held));
      await upload.finish();
      upload = null;
      if (Key === temporary) await rename(temporary, keyOf(ref.sha256));
      return ref;
    } catch (error) {
      // What cannot be taken back now goes with `endUploads`; the first failure is the one to tell.
      await upload?.abort().catch(() => undefined);
      throw error;
    }
  }

  async function* stored(Prefix: string): AsyncGenerator<_Object> {
    let ContinuationToken: string | undefined;
    do {
      const page = await ask(() => client.send(new ListObjectsV2Command({ Bucket, Prefix, ContinuationToken })));
      yield* page.Contents ?? [];
      ContinuationToken = page.NextContinuationToken;
    } while (ContinuationToken !== undefined);
  }

  async function* begun(): AsyncGenerator<MultipartUpload> {
    let from: { KeyMarker?: string | undefined; UploadIdMarker?: string | undefined } | null = {};
    while (from !== null) {
      const page: ListMultipartUploadsCommandOutput = await ask(() => client.send(new ListMultipartUploadsCommand({ Bucket, ...from })));
      yield* page.Uploads ?? [];
      from = page.IsTruncated === true ? { KeyMarker: page.NextKeyMarker, UploadIdMarker: page.NextUploadIdMarker } : null;
    }
  }

  try {
    await ask(() => client.send(new HeadBucketCommand({ Bucket }), { abortSignal: AbortSignal.timeout(startMs) }));
  } catch (error) {
    client.destroy();
    throw error;
  }

  return {
    put,

    async open(sha256, range) {
      if (range === undefined) return open(sha256);
      const size = await sizeOf(sha256);
      if (size === null) return null;
      const { start, end } = boundsOf(range, size);
      const found = await askFor(() => client.send(new GetObjectCommand({ Bucket, Key: keyOf(sha256), Range: `bytes=${start}-${end}` })));
      return found === null ? null : { size, stream: found.Body as Readable };
    },

    async head(sha256) {
      const size = await sizeOf(sha256);
      return size === null ? null : { sha256, size };
    },

    verify: (sha256) => verify(sha256),

    async headStaged(tenant, sha256) {
      const Key = stagedKeyOf(tenant, sha256);
      const size = await sizeOf(sha256, Key);
      if (size === null) return null;
      // This upload would unlock and replace a stored object, so the server's check of the signed hash is not relied upon.
      if ((await sizeOf(sha256)) !== null && !(await verify(sha256, Key))) return null;
      return { sha256, size };
    },

    async promoteStaged(tenant, hashes) {
      await mapBounded(hashes, MAX_PARALLEL_COPIES, (sha256) => moveIfPresent(stagedKeyOf(tenant, sha256), keyOf(sha256)));
    },

    quarantine: (sha256) => moveIfPresent(keyOf(sha256), quarantineKeyOf(sha256)),
    isQuarantined: async (sha256) => (await sizeOf(sha256, quarantineKeyOf(sha256))) !== null,

    async delete(sha256) {
      const quarantined = new DeleteObjectCommand({ Bucket, Key: quarantineKeyOf(sha256) });
      await askFor(() => client.send(quarantined));
      if ((await sizeOf(sha256)) === null) return false;
      await ask(() => client.send(new DeleteObjectCommand({ Bucket, Key: keyOf(sha256) })));
      return true;
    },

    async *list() {
      for await (const { Key = '', Size = 0 } of stored('sha256/')) {
        const sha256 = Key.slice('sha256/'.length);
        if (isSha256(sha256)) yield { sha256, size: Size };
      }
    },

    async endUploads(before) {
      let ended = 0;
      for await (const { Key, LastModified } of stored('uploads/')) {
        if (LastModified === undefined || LastModified.getTime() >= before) continue;
        await ask(() => client.send(new DeleteObjectCommand({ Bucket, Key })));
        ended += 1;
      }
      for await (const { Key, UploadId, Initiated } of begun()) {
        if (Initiated === undefined || Initiated.getTime() >= before) continue;
        // Null: it came to an end after all.
        if ((await askFor(() => client.send(new AbortMultipartUploadCommand({ Bucket, Key, UploadId })))) !== null) ended += 1;
      }
      return ended;
    },

    async presignPut(ref, ttlSeconds, stageFor): Promise<SignedRequest> {
      checkRef(ref);
      checkTtl(ttlSeconds);
      const Key = stageFor === undefined ? keyOf(ref.sha256) : stagedKeyOf(stageFor, ref.sha256);
      return signer.sign(Key, ref, ttlSeconds);
    },

    async presignGet(ref, ttlSeconds): Promise<SignedRequest> {
      checkRef(ref);
      checkTtl(ttlSeconds);
      const command = new GetObjectCommand({ Bucket, Key: keyOf(ref.sha256) });
      const url = await ask(() => getSignedUrl(client, command, { expiresIn: ttlSeconds, signingDate: new Date(clock.wall()) }));
      return { method: 'GET', url, headers: {} };
    },

    checkUploads: () => signer.check(),
    close: () => client.destroy(),
  };
}

function* piecesOf(bytes: Uint8Array, size: number): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}
