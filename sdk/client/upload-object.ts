import { MAX_WHOLE_BYTES, type ObjectOffer } from '#contract/data/uploads.ts';
import type { ChunkList } from '#runtime/chunks/chunk-list.ts';
import { type ChunkedUpload, uploadChunks } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';

import { hashedObject, type PackedObject } from './pack/packed-object.ts';

/** Uploads the chunks of a large object that the grid lacks, for Node and for a browser. upload-batch.ts uploads small objects. */

/** The requests for one object. They reject with a GridError. */
export interface UploadTransport extends Pick<ChunkedUpload, 'send' | 'recover'> {
  offer(): Promise<ObjectOffer>;
}

const hasCode = (error: unknown, code: string): boolean => error instanceof GridError && error.code === code;

/**
 * Returns the number of bytes that it has sent, but at most the size. `onProgress` gets the position in the object, which falls after an outage.
 *
 * @throws GridError CONFLICT if its bytes have changed since they were hashed; what `recover` throws
 */
export async function uploadObject(
  transport: UploadTransport,
  object: PackedObject,
  onProgress?: (bytes: number) => void,
): Promise<number> {
  const { ref } = object;
  let sent = 0;
  let list = object.list;

  async function* counted(bytes: ReturnType<PackedObject['read']>): AsyncGenerator<Uint8Array> {
    for await (const piece of bytes) {
      sent += piece.length;
      yield piece;
    }
  }

  /** Returns the URL of a chunked upload, or undefined once the grid has the object. */
  async function begin(): Promise<string | undefined> {
    for (let failures = 1; ; failures++) {
      try {
        const offer = await transport.offer();
        if (offer.state === 'present') return undefined;
        if (offer.chunked !== undefined) return offer.chunked;
        throw new GridError('INTERNAL', 'the grid’s reply lacks the URL for the upload');
      } catch (error) {
        await transport.recover(error, failures);
      }
    }
  }

  for (let url = await begin(); url !== undefined; url = await begin()) {
    if (list === undefined) {
      // This may take longer than the URL is valid.
      list = await listOf(object);
      continue;
    }
    let requests = 0;
    let last = '';
    const send: ChunkedUpload['send'] = (request) => {
      requests = requests + 1;
      last = request.method;
      return transport.send(request);
    };
    const read: ChunkedUpload['read'] = (start, end) => counted(object.read(start, end));
    try {
      await uploadChunks({ url, list, read, send, recover: transport.recover, onProgress });
      break;
    } catch (error) {
      if (hasCode(error, 'HASH_MISMATCH')) throw changedDuringUpload([object], error);
      // The URL has expired during an earlier session, or while the grid was busy.
      if (!hasCode(error, 'FORBIDDEN') || last !== 'POST' || requests === 1) throw error;
    }
  }
  return Math.min(sent, ref.size);
}

async function listOf(object: PackedObject): Promise<ChunkList> {
  // It was hashed without a list. For so few bytes, the grid's check of that hash comes early enough.
  if (object.isShardInput === true && object.ref.size <= MAX_WHOLE_BYTES) {
    const cutter = new (await import('#runtime/chunks/cut-chunks.ts')).ChunkCutter();
    for await (const bytes of object.open()) await cutter.add(bytes);
    return cutter.finish();
  }
  const { ref, list } = await hashedObject({ size: object.ref.size, read: () => object.open() });
  if (list === undefined || ref.sha256 !== object.ref.sha256) throw changedDuringUpload([object]);
  return list;
}

export function changedDuringUpload(objects: readonly PackedObject[], cause?: unknown): GridError {
  for (const object of objects) object.onChanged?.();
  return new GridError('CONFLICT', 'a file changed while it was uploaded', { fix: 'try again when nothing writes to it', cause });
}
