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
  type S3Client,
  UploadPartCommand,
  UploadPartCopyCommand,
} from '@aws-sdk/client-s3';

import { bodyHashes } from './s3-body-hash.ts';
import { statusOfS3, unreachable } from './s3-errors.ts';
import type { S3Settings } from './s3-settings.ts';

export interface PartUpload {
  part(bytes: Uint8Array): Promise<void>;
  finish(): Promise<unknown>;
  abort(): Promise<unknown>;
}

/** The requests of one bucket, by key. Each failure is a `GridError`. */
export function s3Bucket(client: S3Client, settings: S3Settings) {
  const { bucket: Bucket } = settings;

  /** Sends a request, and converts a failure into a `GridError`. */
  async function request<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw unreachable(error, settings);
    }
  }

  /** Like `request`, but returns null if the object does not exist. */
  async function requestOrNull<T>(work: () => Promise<T>): Promise<T | null> {
    return request(() => work().catch((error: unknown) => (statusOfS3(error) === 404 ? null : Promise.reject(error as Error))));
  }

  const remove = (Key: string | undefined): Promise<unknown> => request(() => client.send(new DeleteObjectCommand({ Bucket, Key })));
  const copy = (from: string, Key: string): Promise<unknown> =>
    client.send(new CopyObjectCommand({ Bucket, Key, CopySource: `${Bucket}/${from}` }));

  /** After a failure, `endUploads` removes the parts. */
  async function copyInParts(from: string, Key: string, size: number, partBytes: number): Promise<void> {
    const { UploadId } = await client.send(new CreateMultipartUploadCommand({ Bucket, Key }));
    const Parts: { PartNumber: number; ETag: string | undefined }[] = [];
    for (let at = 0; at < size; at += partBytes) {
      const PartNumber = Parts.length + 1;
      const CopySourceRange = `bytes=${at}-${Math.min(size, at + partBytes) - 1}`;
      const part = new UploadPartCopyCommand({ Bucket, Key, UploadId, PartNumber, CopySource: `${Bucket}/${from}`, CopySourceRange });
      Parts.push({ PartNumber, ETag: (await client.send(part)).CopyPartResult?.ETag });
    }
    await client.send(new CompleteMultipartUploadCommand({ Bucket, Key, UploadId, MultipartUpload: { Parts } }));
  }

  return {
    request,
    remove,
    removeIfPresent: (Key: string) => requestOrNull(() => client.send(new DeleteObjectCommand({ Bucket, Key }))),
    check: (ms: number) => request(() => client.send(new HeadBucketCommand({ Bucket }), { abortSignal: AbortSignal.timeout(ms) })),
    put(Key: string, Body: Uint8Array, sha256?: string): Promise<unknown> {
      if (sha256 !== undefined) bodyHashes.set(Body, sha256);
      return request(() => client.send(new PutObjectCommand({ Bucket, Key, Body })));
    },
    /** Null if the upload has finished in the meantime. */
    abortUpload: ({ Key, UploadId }: MultipartUpload) =>
      requestOrNull(() => client.send(new AbortMultipartUploadCommand({ Bucket, Key, UploadId }))),

    async sizeOf(Key: string): Promise<number | null> {
      const found = await requestOrNull(() => client.send(new HeadObjectCommand({ Bucket, Key })));
      return found === null ? null : (found.ContentLength ?? 0);
    },

    async open(Key: string, Range?: string): Promise<{ size: number; stream: Readable } | null> {
      const found = await requestOrNull(() => client.send(new GetObjectCommand({ Bucket, Key, Range })));
      return found === null ? null : { size: found.ContentLength ?? 0, stream: found.Body as Readable };
    },

    /** Starts a multipart upload to `Key`. The object appears when `finish` resolves. */
    async multipart(Key: string): Promise<PartUpload> {
      const { UploadId } = await request(() => client.send(new CreateMultipartUploadCommand({ Bucket, Key })));
      const Parts: { PartNumber: number; ETag: string | undefined }[] = [];
      return {
        async part(Body: Uint8Array): Promise<void> {
          const PartNumber = Parts.length + 1;
          const { ETag } = await request(() => client.send(new UploadPartCommand({ Bucket, Key, UploadId, PartNumber, Body })));
          Parts.push({ PartNumber, ETag });
        },
        finish: () => request(() => client.send(new CompleteMultipartUploadCommand({ Bucket, Key, UploadId, MultipartUpload: { Parts } }))),
        abort: () => request(() => client.send(new AbortMultipartUploadCommand({ Bucket, Key, UploadId }))),
      };
    },

    /** Moves an object of `size` bytes, with requests for at most `copyBytes`. The source is deleted even if this fails. */
    async rename(from: string, to: string, size: number, copyBytes: number): Promise<void> {
      try {
        await request(() => (size > copyBytes ? copyInParts(from, to, size, copyBytes) : copy(from, to)));
      } finally {
        await remove(from);
      }
    },

    async moveIfPresent(from: string, to: string): Promise<void> {
      const copied = await requestOrNull(() => copy(from, to));
      if (copied !== null) await remove(from);
    },

    async *stored(Prefix: string): AsyncGenerator<_Object> {
      let ContinuationToken: string | undefined;
      do {
        const page = await request(() => client.send(new ListObjectsV2Command({ Bucket, Prefix, ContinuationToken })));
        yield* page.Contents ?? [];
        ContinuationToken = page.NextContinuationToken;
      } while (ContinuationToken !== undefined);
    },

    async *unfinishedUploads(): AsyncGenerator<MultipartUpload> {
      let from: { KeyMarker?: string | undefined; UploadIdMarker?: string | undefined } | null = {};
      while (from !== null) {
        const page: ListMultipartUploadsCommandOutput = await request(() =>
          client.send(new ListMultipartUploadsCommand({ Bucket, ...from })),
        );
        yield* page.Uploads ?? [];
        from = page.IsTruncated === true ? { KeyMarker: page.NextKeyMarker, UploadIdMarker: page.NextUploadIdMarker } : null;
      }
    },
  };
}

export type S3Bucket = ReturnType<typeof s3Bucket>;
