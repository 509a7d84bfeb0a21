const MAX_POOL_BYTES = 8 * 1024;

/**
 * Frees the memory of bytes that nothing will read again, if they have a buffer of their own. V8 would free a buffer that outlives two
 * collections of the young generation only in a full collection, and it starts one for every few dozen MiB of them. All views become empty.
 */
export function freeBytes({ buffer, byteLength }: Uint8Array): void {
  // Node 20 has no `transfer`. A smaller buffer may be Node's pool.
  if (byteLength > MAX_POOL_BYTES && buffer.byteLength === byteLength) (buffer as { transfer?(length: number): unknown }).transfer?.(0);
}
