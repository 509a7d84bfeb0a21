import { GridError } from '#runtime/errors.ts';

import { hashChunk } from '../chunks/hash-chunk.ts';
import { type ByteRange, type HeldObject, isSha256, type ObjectRef } from './objects.ts';

/** Validation that all object stores share, so that they report the same errors. */

/** One week, the limit of S3's presigned URLs. */
const MAX_TTL_SECONDS = 7 * 24 * 3600;

/** Ensures that only 64 hex digits become part of a path or a key. */
export function checkedName(sha256: string): string {
  if (!isSha256(sha256)) throw new GridError('BAD_REQUEST', 'expected 64 lower-case hex digits of a SHA-256', { path: 'sha256' });
  return sha256;
}

export function checkRef({ sha256, size }: ObjectRef): void {
  checkedName(sha256);
  if (!Number.isSafeInteger(size) || size < 0) throw new GridError('BAD_REQUEST', 'expected a size in bytes', { path: 'size' });
}

export function checkTtl(ttlSeconds: number): void {
  if (!Number.isSafeInteger(ttlSeconds) || ttlSeconds < 1 || ttlSeconds > MAX_TTL_SECONDS) {
    throw new GridError('BAD_REQUEST', `a signed URL can be valid for 1 to ${MAX_TTL_SECONDS} whole seconds, not ${ttlSeconds}`, {
      path: 'ttlSeconds',
    });
  }
}

export function checkExpectation({ sha256, size }: Partial<ObjectRef>, maxSize: number): void {
  if (sha256 !== undefined) checkedName(sha256);
  if (size === undefined) return;
  if (!Number.isSafeInteger(size) || size < 0) throw new GridError('BAD_REQUEST', 'expected a size in bytes', { path: 'size' });
  if (size > maxSize)
    throw new GridError('TOO_LARGE', `an object of ${size} bytes is larger than the ${maxSize} bytes that this store accepts`, {
      path: 'size',
    });
}

export function tooLarge(limit: number): GridError {
  return new GridError('TOO_LARGE', `more than the ${limit} bytes that were announced or are allowed`, { path: 'body' });
}

export function checkReceived(got: ObjectRef, expected: Partial<ObjectRef>): void {
  if (expected.size !== undefined && got.size !== expected.size) {
    throw new GridError('HASH_MISMATCH', `received ${got.size} bytes, expected ${expected.size}`, {
      path: 'body',
      fix: 'Send the whole object again.',
    });
  }
  if (expected.sha256 !== undefined && got.sha256 !== expected.sha256) {
    throw new GridError('HASH_MISMATCH', `the bytes have SHA-256 ${got.sha256}, not ${expected.sha256}`, {
      path: 'body',
      fix: 'Send the bytes that were announced.',
    });
  }
}

/** Even the smallest objects are hashed on another thread, because a batch has many. */
export async function checkHashes(objects: readonly HeldObject[]): Promise<void> {
  await Promise.all(objects.map(async ({ ref, bytes }) => checkReceived({ sha256: await hashChunk(bytes, 0), size: bytes.length }, ref)));
}

/** First and last byte, both included. */
export function boundsOf({ first, last }: ByteRange, size: number): { start: number; end: number } {
  const end = Math.min(last ?? size - 1, size - 1);
  if (!Number.isSafeInteger(first) || !Number.isSafeInteger(end) || first < 0 || first > end) {
    throw new GridError('BAD_REQUEST', `no bytes ${first} to ${last ?? 'the end'} in an object of ${size}`, { path: 'range' });
  }
  return { start: first, end };
}

export function isMismatch(error: unknown): boolean {
  return error instanceof GridError && error.code === 'HASH_MISMATCH';
}
