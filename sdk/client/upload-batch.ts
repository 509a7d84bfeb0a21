import { MAX_ASKED_OBJECTS, MISMATCH_TRIES } from '#contract/data/uploads.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { ChunkedUpload } from '#runtime/chunks/upload-chunks.ts';
import { GridError } from '#runtime/errors.ts';
import { batchHead, batchLength } from '#runtime/chunks/object-batch.ts';

import type { PackedObject } from './pack/packed-object.ts';
import { changedDuringUpload } from './upload-object.ts';

/** Uploads small objects in batches, for Node and for a browser. */

/** The requests reject with a GridError. */
export interface BatchTransport extends Pick<ChunkedUpload, 'recover'> {
  askMissing(refs: readonly ObjectRef[]): Promise<{ readonly missing: readonly string[] }>;
  sendBatch(body: { readonly size: number; readonly bytes: AsyncIterable<Uint8Array> }): Promise<unknown>;
}

async function throughOutages<T>({ recover }: BatchTransport, request: () => Promise<T>): Promise<T> {
  for (let failures = 1; ;) {
    try {
      return await request();
    } catch (error) {
      await recover(error, failures);
      if (!(error instanceof GridError && error.code === 'BUSY')) failures += 1;
    }
  }
}

/** The hashes of the objects that the grid lacks. */
export async function findMissing(transport: BatchTransport, refs: readonly ObjectRef[]): Promise<ReadonlySet<string>> {
  const missing = new Set<string>();
  for (let from = 0; from < refs.length; from += MAX_ASKED_OBJECTS) {
    const page = refs.slice(from, from + MAX_ASKED_OBJECTS);
    const reply = await throughOutages(transport, () => transport.askMissing(page));
    for (const sha256 of reply.missing) missing.add(sha256);
  }
  return missing;
}

/**
 * `onProgress` gets the objects' bytes that have been read for the current try.
 *
 * @throws GridError CONFLICT if bytes have changed since they were hashed; what `recover` throws
 */
export async function uploadBatch(
  transport: BatchTransport,
  objects: readonly PackedObject[],
  onProgress?: (bytes: number) => void,
): Promise<void> {
  async function* encoded(): AsyncGenerator<Uint8Array> {
    let position = 0;
    for (const object of objects) {
      const end = position + object.ref.size;
      yield batchHead(object.ref);
      for await (const piece of object.open()) {
        if ((position += piece.length) > end) break;
        yield piece;
        onProgress?.(position);
      }
      if (position !== end) throw changedDuringUpload([object]);
    }
  }
  const size = batchLength(objects.map(({ ref }) => ref));
  await sendChecked(transport, objects, () => transport.sendBatch({ size, bytes: encoded() }));
}

/** Repeats the request with these objects' bytes through outages and damage on the way. @throws as `uploadBatch` */
export async function sendChecked(
  transport: BatchTransport,
  objects: readonly PackedObject[],
  send: () => Promise<unknown>,
): Promise<void> {
  for (let tries = 1; ; tries++) {
    try {
      return void (await throughOutages(transport, send));
    } catch (error) {
      if (!(error instanceof GridError && error.code === 'HASH_MISMATCH')) throw error;
      if (tries === MISMATCH_TRIES) throw changedDuringUpload(objects, error);
    }
  }
}
