/**
 * Frees the memory of bytes that nothing will read again, if they have a buffer of their own. V8 would free a buffer that outlives two
 * collections of the young generation only in a full collection, and it starts one for every few dozen MiB of them. All views become empty.
 */
export function freeBytes({ buffer, byteLength }: Uint8Array): void {
  // A smaller buffer may be Node's pool, which is a little larger than its nominal size.
  if (byteLength > 2 * Buffer.poolSize && buffer.byteLength === byteLength && buffer instanceof ArrayBuffer) buffer.transfer(0);
}
