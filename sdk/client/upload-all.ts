import type { ObjectRef } from '#contract/primitives.ts';
import { mapBounded } from '#runtime/map-bounded.ts';

import type { PackedObject } from './pack/packed-object.ts';

/** Enough to hide the latency of the store's fsync, and few enough for a laptop. */
const CONCURRENT_UPLOADS = 4;

export interface UploadClient {
  /** Resolves to the number of bytes that it has sent. */
  upload(
    ref: ObjectRef,
    source: PackedObject,
    signal: AbortSignal,
    listener: { readonly onProgress: (bytes: number) => void; readonly onUnreachable: (() => void) | undefined },
  ): Promise<number>;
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
  let doneBytes = 0;

  async function upload(object: PackedObject): Promise<void> {
    let counted = 0;
    /** The position in an object may fall after an outage. */
    const count = (bytes: number): void => {
      doneBytes += bytes - counted;
      counted = bytes;
    };
    const onProgress = (bytes: number): void => {
      count(bytes);
      onBytes?.(doneBytes, totalBytes);
    };
    sent.set(object.ref.sha256, await client.upload(object.ref, object, ended, { onProgress, onUnreachable }));
    count(object.ref.size);
    onStored?.([object.ref]);
  }

  try {
    await mapBounded(objects, CONCURRENT_UPLOADS, upload);
  } catch (error) {
    failure.abort();
    throw error;
  }
  return sent;
}
