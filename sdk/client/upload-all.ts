import type { ObjectRef } from '#contract/primitives.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { cutIntoBatches, MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';

import type { PackedObject } from './pack/packed-object.ts';
import { type BatchTransport, findMissing, uploadBatch } from './upload-batch.ts';

/** Enough to hide the latency of the store's fsync, and few enough for a laptop. */
const CONCURRENT_UPLOADS = 4;

/** One batch is sent while the grid stores another. With more on a slow link, each would arrive later, and its shards wait for it. */
const CONCURRENT_BATCHES = 2;

export interface UploadClient {
  /** For an object that is too large for a batch. Resolves to the number of bytes that it has sent. */
  upload(
    ref: ObjectRef,
    source: PackedObject,
    signal: AbortSignal,
    listener: { readonly onProgress: (bytes: number) => void; readonly onUnreachable: (() => void) | undefined },
  ): Promise<number>;
  batchTransport(signal: AbortSignal, onUnreachable?: () => void): Promise<BatchTransport>;
}

export interface UploadOptions {
  /** Called as bytes are sent. Objects that the grid already had count as done. */
  readonly onBytes?: (done: number, total: number) => void;
  /** Called while an upload waits for the grid to come back. */
  readonly onUnreachable?: () => void;
  /** Called whenever the grid is known to have further objects. */
  readonly onStored?: (refs: readonly ObjectRef[]) => void;
  readonly signal?: AbortSignal | undefined;
}

export function sizeOf(objects: readonly PackedObject[]): number {
  return objects.reduce((total, { ref }) => total + ref.size, 0);
}

/** Uploads in the given order. Returns how many bytes of each object had to be sent, by its hash. */
export async function uploadAll(
  client: UploadClient,
  objects: readonly PackedObject[],
  { onBytes, onUnreachable, onStored, signal }: UploadOptions,
): Promise<Map<string, number>> {
  const failure = new AbortController();
  const ended = signal === undefined ? failure.signal : AbortSignal.any([signal, failure.signal]);
  const sent = new Map<string, number>();
  const totalBytes = sizeOf(objects);

  const transport = await client.batchTransport(ended, onUnreachable);
  const asked = objects.map(({ ref }) => ref);
  const missing = await findMissing(transport, asked);
  const present = objects.filter(({ ref }) => !missing.has(ref.sha256));
  const wanted = objects.filter(({ ref }) => missing.has(ref.sha256));
  let doneBytes = sizeOf(present);
  for (const { ref } of present) sent.set(ref.sha256, 0);
  if (present.length > 0) onStored?.(present.map(({ ref }) => ref));

  async function upload(batch: readonly PackedObject[]): Promise<void> {
    let counted = 0;
    /** The position may fall after an outage. */
    const count = (bytes: number): void => {
      doneBytes += bytes - counted;
      counted = bytes;
    };
    const onProgress = (bytes: number): void => {
      count(bytes);
      onBytes?.(doneBytes, totalBytes);
    };
    if (sizeOf(batch) <= MAX_BATCH_BYTES) {
      await uploadBatch(transport, batch, onProgress);
      for (const { ref } of batch) sent.set(ref.sha256, ref.size);
    } else {
      for (const object of batch)
        sent.set(object.ref.sha256, await client.upload(object.ref, object, ended, { onProgress, onUnreachable }));
    }
    count(sizeOf(batch));
    onStored?.(batch.map(({ ref }) => ref));
  }

  try {
    const batches = cutIntoBatches(wanted, ({ ref }) => ref.size);
    const areAllBatched = wanted.every(({ ref }) => ref.size <= MAX_BATCH_BYTES);
    await mapBounded(batches, areAllBatched ? CONCURRENT_BATCHES : CONCURRENT_UPLOADS, upload);
  } catch (error) {
    failure.abort();
    throw error;
  }
  return sent;
}
