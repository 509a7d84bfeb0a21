import { sha256Of } from '../files/file-platform.ts';

/** Hashing a smaller input takes less time than handing it to another thread. */
const MIN_THREAD_BYTES = 32 * 1024;

/** The hash of the last chunk that had only zeros. The holes of a sparse file are many such chunks of one size. */
let zeros: { readonly size: number; readonly sha256: string } | undefined;

/**
 * The SHA-256 of a chunk, computed on another thread. The caller may reuse `bytes` as soon as this returns:
 * Web Crypto copies its input.
 */
export async function hashChunk(bytes: Uint8Array, minThreadBytes = MIN_THREAD_BYTES): Promise<string> {
  // Browsers do not provide `crypto.subtle` to pages on plain HTTP.
  const subtle = globalThis.crypto.subtle as typeof globalThis.crypto.subtle | undefined;
  if (subtle === undefined || bytes.length < minThreadBytes) return sha256Of(bytes);
  const size = bytes.length;
  const isZeros = bytes[0] === 0 && Buffer.compare(bytes.subarray(1), bytes.subarray(0, -1)) === 0;
  if (isZeros && zeros?.size === size) return zeros.sha256;
  const sha256 = Buffer.from(await subtle.digest('SHA-256', bytes as Uint8Array<ArrayBuffer>)).toString('hex');
  if (isZeros) zeros = { size, sha256 };
  return sha256;
}
