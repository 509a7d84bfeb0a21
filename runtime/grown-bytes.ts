/**
 * Returns `bytes` followed by `fill` up to `length`. The result has spare capacity and may share its memory with `bytes`, so repeated growth
 * takes linear time.
 */
export function grown(bytes: Uint8Array, length: number, fill: number): Uint8Array {
  const hasRoom = spare.has(bytes.buffer) && length <= bytes.buffer.byteLength;
  const buffer = hasRoom ? bytes.buffer : new ArrayBuffer(2 * length);
  const result = new Uint8Array(buffer, 0, length);
  if (!hasRoom) result.set(bytes);
  spare.add(buffer);
  return result.fill(fill, bytes.length);
}

/** The buffers that were allocated here. In any other, such as Node's pool, the bytes after the view may be in use. */
const spare = new WeakSet<ArrayBufferLike>();
