import { partitionPoint } from '#runtime/chunks/chunk-list.ts';
import { mapBounded } from '#runtime/map-bounded.ts';

import type { ObjectRef, ResumedUpload, UploadPart } from './objects.ts';
import type { S3Bucket } from './s3-bucket.ts';
import { stagingArea } from './staging.ts';
import { checkedName, isMismatch } from './validation.ts';

/** An unfinished multipart upload cannot be read. So the bytes that came from the uploader are also written as pieces, named by their offset. */

const MAX_PARALLEL_DELETES = 16;

export interface PieceStore {
  readonly bucket: S3Bucket;
  readonly pieceBytes: number;
  readonly put: (source: AsyncIterable<Uint8Array>) => Promise<unknown>;
}

interface Piece {
  readonly key: string;
  readonly start: number;
  readonly end: number;
}

export async function resumeInBucket({ bucket, pieceBytes, put }: PieceStore, owner: string, ref: ObjectRef): Promise<ResumedUpload> {
  const prefix = `uploads/${stagingArea(owner)}/${checkedName(ref.sha256)}.`;
  async function leftovers(): Promise<Piece[]> {
    const found: Piece[] = [];
    for await (const { Key: key = '', Size = 0 } of bucket.stored(prefix)) {
      const start = Number(key.slice(prefix.length));
      found.push({ key, start, end: start + Size });
    }
    return found;
  }
  async function discard(): Promise<void> {
    await mapBounded(await leftovers(), MAX_PARALLEL_DELETES, ({ key }) => bucket.removeIfPresent(key));
  }

  async function* savingPieces(parts: AsyncIterable<UploadPart>): AsyncGenerator<Uint8Array> {
    let start = 0;
    let end = 0;
    const buffered: Uint8Array[] = [];
    let writing: Promise<unknown> | undefined;
    async function flush(): Promise<void> {
      await writing;
      // A piece that is lost is only uploaded again.
      if (buffered.length > 0) writing = bucket.put(prefix + start, Buffer.concat(buffered.splice(0))).catch(() => {});
    }
    try {
      for await (const { bytes, isUploaded } of parts) {
        if (buffered.length === 0) start = end;
        end += bytes.length;
        if (isUploaded) buffered.push(bytes);
        if (!isUploaded || end - start >= pieceBytes) await flush();
        yield bytes;
      }
      buffered.length = 0;
    } finally {
      await flush();
      await writing;
    }
  }

  const pieces = (await leftovers()).sort((a, b) => a.start - b.start);
  function pieceAt(at: number): Piece | undefined {
    const piece = pieces[partitionPoint(pieces.length, (index) => (pieces[index]?.start ?? 0) <= at) - 1];
    return piece !== undefined && at < piece.end ? piece : undefined;
  }
  return {
    has: (start, end) => end <= (pieceAt(start)?.end ?? 0),
    async *read(start, end) {
      for (let at = start, piece = pieceAt(at); at < end && piece !== undefined; at = piece.end, piece = pieceAt(at)) {
        const opened = await bucket.open(piece.key, `bytes=${at - piece.start}-${Math.min(end, piece.end) - piece.start - 1}`);
        if (opened === null) return;
        yield* opened.stream as AsyncIterable<Uint8Array>;
      }
    },
    async put(parts) {
      try {
        await put(savingPieces(parts));
      } catch (error) {
        if (isMismatch(error)) await discard().catch(() => {});
        throw error;
      }
      // The object is stored, and `endUploads` deletes what remains.
      await discard().catch(() => {});
    },
  };
}
