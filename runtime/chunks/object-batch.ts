import { GridError } from '../errors.ts';
import type { HeldObject, ObjectRef } from '../objects/objects.ts';

/**
 * A batch carries small objects in one request or response. For each object it has the SHA-256 (32 bytes), the size (32 bits,
 * little-endian) and the bytes. The store keeps each object by itself. This code also runs in a browser.
 */

export const MAX_BATCH_OBJECTS = 256;
/** The limit for the sum of the objects' sizes. A larger object travels alone. */
export const MAX_BATCH_BYTES = 4 * 1024 ** 2;
const HASH_BYTES = 32;
const HEAD_BYTES = HASH_BYTES + 4;
export const MAX_BATCH_LENGTH = MAX_BATCH_BYTES + MAX_BATCH_OBJECTS * HEAD_BYTES;

export const totalSize = (refs: readonly ObjectRef[]): number => refs.reduce((sum, { size }) => sum + size, 0);

/** The length of the encoded batch. */
export const batchLength = (refs: readonly ObjectRef[]): number => totalSize(refs) + refs.length * HEAD_BYTES;

/** Cuts a list into batches, and keeps its order. An item above `MAX_BATCH_BYTES` is alone. */
export function cutIntoBatches<T>(items: readonly T[], sizeOf: (item: T) => number): T[][] {
  const batches: T[][] = [];
  let bytes = 0;
  for (const item of items) {
    const last = batches.at(-1);
    bytes += sizeOf(item);
    if (last !== undefined && last.length < MAX_BATCH_OBJECTS && bytes <= MAX_BATCH_BYTES) last.push(item);
    else {
      batches.push([item]);
      bytes = sizeOf(item);
    }
  }
  return batches;
}

/** What precedes an object's bytes. */
export function batchHead({ sha256, size }: ObjectRef): Uint8Array {
  const head = Buffer.alloc(HEAD_BYTES);
  head.write(sha256, 'hex');
  head.writeUInt32LE(size, HASH_BYTES);
  return head;
}

/** The objects of a batch, as views of it. Their hashes are not checked. @throws GridError BAD_REQUEST */
export function splitBatch(encoded: Uint8Array): HeldObject[] {
  const batch = Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length);
  const objects: HeldObject[] = [];
  for (let at = 0; at < batch.length;) {
    const start = at + HEAD_BYTES;
    const size = start <= batch.length ? batch.readUInt32LE(at + HASH_BYTES) : Infinity;
    if (start + size > batch.length) throw malformed(`it ends within object ${objects.length + 1}`);
    if (objects.length === MAX_BATCH_OBJECTS) throw malformed(`it has more than ${MAX_BATCH_OBJECTS} objects`);
    objects.push({ ref: { sha256: batch.toString('hex', at, at + HASH_BYTES), size }, bytes: batch.subarray(start, start + size) });
    at = start + size;
  }
  return objects;
}

function malformed(problem: string): GridError {
  return new GridError('BAD_REQUEST', `the batch is invalid: ${problem}`, {
    path: 'body',
    fix: 'docs/reference/file-formats.md describes a batch',
  });
}
