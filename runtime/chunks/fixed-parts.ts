/** Joins and cuts the chunks of a stream, so that all parts but the last have `size` bytes. The source must not reuse its buffers. */
export async function* fixedParts(source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>, size: number): AsyncGenerator<Buffer> {
  let held: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of source) {
    held.push(chunk);
    if ((length += chunk.length) < size) continue;
    // Only a part that spans several chunks is copied.
    const taken = length === chunk.length ? 0 : size - (length - chunk.length);
    if (taken > 0) yield Buffer.concat(held, size);
    let rest = Buffer.from(chunk.buffer, chunk.byteOffset + taken, chunk.length - taken);
    for (; rest.length >= size; rest = rest.subarray(size)) yield rest.subarray(0, size);
    held = [rest];
    length = rest.length;
  }
  if (length > 0) yield Buffer.concat(held);
}

/** All bytes of a stream. `buffer` of node:stream/consumers copies them more often, through a Blob. */
export async function joinChunks(source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source) chunks.push(chunk);
  return Buffer.concat(chunks);
}
