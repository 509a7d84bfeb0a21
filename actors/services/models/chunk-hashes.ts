import { hashChunk } from '#runtime/chunks/hash-chunk.ts';
import { fixedParts } from '#runtime/chunks/fixed-parts.ts';

/** A model file is verified in chunks of this size, so that a corrupt byte costs one chunk and not the whole download. */
export const CHUNK_BYTES = 8 * 1024 * 1024;
export const HASH_BYTES = 32;

export function chunkCount(size: number): number {
  return Math.ceil(size / CHUNK_BYTES);
}

/** The concatenated SHA-256 hashes of a stream's chunks: 32 bytes for each 8 MiB. */
export async function chunkHashes(source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<Uint8Array> {
  const hashes: string[] = [];
  for await (const chunk of fixedParts(source, CHUNK_BYTES)) hashes.push(await hashChunk(chunk));
  return Buffer.from(hashes.join(''), 'hex');
}
