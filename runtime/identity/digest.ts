import { hash } from 'node:crypto';

/** SHA-256 of bytes that are in memory: 32 bytes. */
export function sha256(bytes: Uint8Array): Uint8Array {
  // Hashing to a string costs a third of a natively allocated buffer, and leaves no garbage outside the heap.
  const text = hash('sha256', bytes, 'binary');
  const digest = new Uint8Array(32);
  for (let i = 0; i < 32; i++) digest[i] = text.charCodeAt(i);
  return digest;
}

/** SHA-256 of bytes that are in memory: 64 lower-case hex digits, the form of object names and digests. */
export function sha256Hex(bytes: Uint8Array): string {
  return hash('sha256', bytes, 'hex');
}

/** The short form in which users compare a public key: the first 16 hex digits of its SHA-256. */
export function fingerprint(publicKey: string): string {
  return sha256Hex(Buffer.from(publicKey, 'hex')).slice(0, 16);
}
