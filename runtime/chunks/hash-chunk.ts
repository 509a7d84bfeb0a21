import { sha256Of } from '../files/file-platform.ts';

/** Hashing a smaller input takes less time than handing it to another thread. */
const MIN_THREAD_BYTES = 32 * 1024;

/**
 * The SHA-256 of a chunk, computed on another thread. The caller may reuse `bytes` as soon as this returns:
 * Web Crypto copies its input.
 */
export async function hashChunk(bytes: Uint8Array, minThreadBytes = MIN_THREAD_BYTES): Promise<string> {
  // Browsers do not provide `crypto.subtle` to pages on plain HTTP.
  const subtle = globalThis.crypto.subtle as typeof globalThis.crypto.subtle | undefined;
  if (subtle === undefined || bytes.length < minThreadBytes) return sha256Of(bytes);
  return Buffer.from(await subtle.digest('SHA-256', bytes as Uint8Array<ArrayBuffer>)).toString('hex');
}
