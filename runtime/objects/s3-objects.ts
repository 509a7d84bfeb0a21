import { randomUUID } from 'node:crypto';

import { GetObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';

import type { Clock } from '#runtime/actor/host.ts';
import { mapBounded } from '#runtime/map-bounded.ts';

import { StreamHash, hashStream } from './stream-hash.ts';
import { joinChunks } from '../chunks/fixed-parts.ts';
import { MAX_BATCH_BYTES } from '../chunks/object-batch.ts';
import { boundsOf, checkedName, checkExpectation, checkHashes, checkReceived, checkRef, checkTtl, tooLarge } from './validation.ts';
import { isSha256, objectKey, type ObjectRef, type Objects, type SignedRequest } from './objects.ts';
import { type PartUpload, type S3Bucket, s3Bucket } from './s3-bucket.ts';
import { createS3Client } from './s3-client.ts';
import { resumeInBucket } from './s3-resume.ts';
import type { S3Settings } from './s3-settings.ts';
import { createPutSigner } from './s3-signed-put.ts';
import { stagingArea } from './staging.ts';

/**
 * Objects in an S3 bucket.
 *
 *   sha256/<hex>           an object. Only its own bytes are ever written there, so a second write is harmless
 *   uploads/<random>       a large upload whose hash is not known yet; copied to its name and then deleted
 *   uploads/<area>/<hex>   a tenant's staged upload; copied and deleted when the tenant names it
 *   uploads/<area>/<hex>.<offset>   a piece of a chunked upload, from which a later try continues
 *   damaged/<hex>          a copy that failed its hash check
 *
 * The server itself rejects a signed upload whose bytes differ from what was signed; see s3-signed-put.ts.
 */

export interface S3ObjectsOptions {
  readonly settings: S3Settings;
  readonly clock: Clock;
  /** The maximum size of an object in bytes. Default: 4 GiB. S3 accepts at most 5 GiB in one signed PUT. */
  readonly maxSize?: number;
  /** The size of an upload's parts, which are buffered in memory. S3 requires at least 5 MiB. */
  readonly partSize?: number;
  /** A larger object is copied in parts of this size. S3 copies at most 5 GiB in one request. */
  readonly copyBytes?: number;
  /** The timeout in ms for the initial check of the bucket. Default: 15 s. */
  readonly startMs?: number;
  /** The idle timeout of a request in ms. Default: 2 minutes, because copying 4 GiB is slow. */
  readonly silenceMs?: number;
}

export interface S3Objects extends Objects {
  /** Stores a relayed upload, in the staging area if one is given. @throws as `put` does */
  store(source: AsyncIterable<Uint8Array>, ref: ObjectRef, area?: string): Promise<ObjectRef>;
  /** Makes a signed test upload. @throws GridError UNREACHABLE if the server accepts none */
  checkUploads(): Promise<void>;
  /** Lists unfinished uploads, as a sweep does. @throws GridError UNREACHABLE if the key may not */
  checkSweeps(): Promise<void>;
  close(): void;
}

const FOUR_GIB = 4 * 1024 ** 3;
const EIGHT_MIB = 8 * 1024 ** 2;
/** S3's limit for the parts of one object. */
const MAX_PARTS = 10_000;
/** An upload of up to this many parts is written only once. */
const WHOLE_PARTS = 4;
const MAX_PARALLEL_REQUESTS = 32;

const keyOf = (sha256: string): string => objectKey(checkedName(sha256));
const quarantineKeyOf = (sha256: string): string => `damaged/${checkedName(sha256)}`;
const keyInArea = (area: string, sha256: string): string => `uploads/${area}/${checkedName(sha256)}`;
const stagedKeyOf = (tenant: string, sha256: string): string => keyInArea(stagingArea(tenant), sha256);

/** @throws GridError UNREACHABLE if the server is unreachable, or the key or the bucket is wrong */
export async function openS3Objects({
  settings,
  clock,
  maxSize = FOUR_GIB,
  partSize = EIGHT_MIB,
  copyBytes = FOUR_GIB,
  startMs = 15_000,
  silenceMs = 120_000,
}: S3ObjectsOptions): Promise<S3Objects> {
  const client = createS3Client(settings, silenceMs);
  const signer = createPutSigner(client, settings, clock);
  const bucket = s3Bucket(client, settings);
  const sizes = { maxSize, partSize, copyBytes };
  const sizeOf = async (sha256: string): Promise<number | null> => bucket.sizeOf(keyOf(sha256));

  async function verify(sha256: string, Key = keyOf(sha256)): Promise<boolean> {
    const opened = await bucket.open(Key);
    return opened !== null && (await hashStream(opened.stream)).sha256 === sha256;
  }

  try {
    await bucket.check(startMs);
  } catch (error) {
    client.destroy();
    throw error;
  }

  return {
    put: (source, expected = {}) => put(bucket, sizes, source, expected),
    store: (source, ref, area) => put(bucket, sizes, source, ref, area === undefined ? undefined : keyInArea(area, ref.sha256)),
    async receive(source, ref) {
      if (ref.size <= MAX_BATCH_BYTES || ref.size > WHOLE_PARTS * partSize) return put(bucket, sizes, source, ref);
      return signer.send(keyOf(ref.sha256), ref, untilVerified(source, ref), silenceMs);
    },
    refOf: hashStream,
    async putAll(all) {
      for (const { ref } of all) checkExpectation(ref, maxSize);
      await checkHashes(all);
      await mapBounded(all, MAX_PARALLEL_REQUESTS, ({ ref, bytes }) => bucket.put(keyOf(ref.sha256), bytes, ref.sha256));
    },
    async read({ sha256, size }) {
      const opened = await bucket.open(keyOf(sha256));
      if (opened?.size === size) return bucket.request(() => joinChunks(opened.stream));
      opened?.stream.destroy();
      return null;
    },
    resume(owner, ref) {
      // The bytes of a small upload are written as a piece only if it is interrupted.
      const pieceBytes = ref.size <= WHOLE_PARTS * partSize ? Infinity : Math.max(partSize, ref.size / MAX_PARTS);
      return resumeInBucket({ bucket, pieceBytes, put: (source) => put(bucket, sizes, source, ref) }, owner, ref);
    },

    async open(sha256, range) {
      if (range === undefined) return bucket.open(keyOf(sha256));
      const size = await sizeOf(sha256);
      if (size === null) return null;
      const { start, end } = boundsOf(range, size);
      const found = await bucket.open(keyOf(sha256), `bytes=${start}-${end}`);
      return found === null ? null : { size, stream: found.stream };
    },

    async head(sha256) {
      const size = await sizeOf(sha256);
      return size === null ? null : { sha256, size };
    },

    verify: (sha256) => verify(sha256),

    async headStaged(tenant, sha256) {
      const Key = stagedKeyOf(tenant, sha256);
      const size = await bucket.sizeOf(Key);
      if (size === null) return null;
      // This upload would give the tenant access to a stored object and replace it, so the server's check of the signed hash is not relied
      // upon.
      if ((await sizeOf(sha256)) !== null && !(await verify(sha256, Key))) return null;
      return { sha256, size };
    },

    async promoteStaged(tenant, hashes) {
      await mapBounded(hashes, MAX_PARALLEL_REQUESTS, (sha256) => bucket.moveIfPresent(stagedKeyOf(tenant, sha256), keyOf(sha256)));
    },

    async quarantine(sha256) {
      const from = keyOf(sha256);
      const to = quarantineKeyOf(sha256);
      const size = await sizeOf(sha256);
      await (size !== null && size > copyBytes ? bucket.rename(from, to, size, copyBytes) : bucket.moveIfPresent(from, to));
    },
    isQuarantined: async (sha256) => (await bucket.sizeOf(quarantineKeyOf(sha256))) !== null,

    async delete(sha256) {
      await bucket.removeIfPresent(quarantineKeyOf(sha256));
      if ((await sizeOf(sha256)) === null) return false;
      await bucket.remove(keyOf(sha256));
      return true;
    },

    async *list() {
      for await (const { Key = '', Size = 0 } of bucket.stored('sha256/')) {
        const sha256 = Key.slice('sha256/'.length);
        if (isSha256(sha256)) yield { sha256, size: Size };
      }
    },

    async endUploads(before) {
      let ended = 0;
      for await (const { Key, LastModified } of bucket.stored('uploads/')) {
        if (LastModified === undefined || LastModified.getTime() >= before) continue;
        await bucket.remove(Key);
        ended += 1;
      }
      for await (const upload of bucket.unfinishedUploads()) {
        if (upload.Initiated === undefined || upload.Initiated.getTime() >= before) continue;
        if ((await bucket.abortUpload(upload)) !== null) ended += 1;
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
      const command = new GetObjectCommand({ Bucket: settings.bucket, Key: keyOf(ref.sha256) });
      const url = await bucket.request(() => getSignedUrl(client, command, { expiresIn: ttlSeconds, signingDate: new Date(clock.wall()) }));
      return { method: 'GET', url, headers: {} };
    },

    checkUploads: () => signer.check(),
    checkSweeps: async () => void (await bucket.unfinishedUploads().next()),
    close: () => client.destroy(),
  };
}

async function put(
  bucket: S3Bucket,
  { maxSize, partSize, copyBytes }: Required<Pick<S3ObjectsOptions, 'maxSize' | 'partSize' | 'copyBytes'>>,
  source: AsyncIterable<Uint8Array> | Uint8Array,
  expected: Partial<ObjectRef>,
  stagedKey?: string,
): Promise<ObjectRef> {
  checkExpectation(expected, maxSize);
  const limit = Math.min(expected.size ?? maxSize, maxSize);
  const partBytes = Math.max(partSize, Math.ceil((expected.size ?? 0) / MAX_PARTS));
  const temporary = `uploads/${randomUUID()}`;
  const Key = stagedKey ?? (expected.sha256 === undefined ? temporary : keyOf(expected.sha256));
  using hash = new StreamHash();
  let size = 0;
  let buffered: Uint8Array[] = [];
  let bufferedBytes = 0;
  let upload: PartUpload | null = null;
  try {
    for await (const chunk of source instanceof Uint8Array ? piecesOf(source, partBytes) : source) {
      size += chunk.length;
      if (size > limit) throw tooLarge(limit);
      await hash.update(chunk);
      // Copy the chunk, because the source may reuse its buffer.
      buffered.push(Buffer.from(chunk));
      bufferedBytes += chunk.length;
      if (bufferedBytes < partBytes) continue;
      upload ??= await bucket.multipart(Key);
      // R2 requires that all parts but the last have the same size.
      let rest = Buffer.concat(buffered);
      for (; rest.length >= partBytes; rest = rest.subarray(partBytes)) await upload.part(rest.subarray(0, partBytes));
      buffered = [rest];
      bufferedBytes = rest.length;
    }
    const ref = { sha256: await hash.digest(), size };
    checkReceived(ref, expected);
    if (upload === null) {
      await bucket.put(stagedKey ?? keyOf(ref.sha256), Buffer.concat(buffered), ref.sha256);
      return ref;
    }
    if (bufferedBytes > 0) await upload.part(Buffer.concat(buffered));
    await upload.finish();
    upload = null;
    if (Key === temporary) await bucket.rename(temporary, keyOf(ref.sha256), size, copyBytes);
    return ref;
  } catch (error) {
    // If the abort fails too, `endUploads` cleans up later. The first error is the one to report.
    await upload?.abort().catch(() => undefined);
    throw error;
  }
}

/** Withholds the last bytes until the hash matches, because a server that does not check it would replace the object. */
async function* untilVerified(source: AsyncIterable<Uint8Array>, ref: ObjectRef): AsyncGenerator<Uint8Array> {
  using hash = new StreamHash();
  let size = 0;
  let withheld: Uint8Array | undefined;
  for await (const piece of source) {
    if ((size += piece.length) > ref.size) throw tooLarge(ref.size);
    if (piece.length === 0) continue;
    await hash.update(piece);
    if (size === ref.size) withheld = piece;
    else yield piece;
  }
  checkReceived({ sha256: await hash.digest(), size }, ref);
  if (withheld !== undefined) yield withheld;
}

function* piecesOf(bytes: Uint8Array, size: number): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}
