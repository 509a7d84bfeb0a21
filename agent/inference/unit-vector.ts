/** Encodes a vector for the wire, as little-endian float32. */
export function vectorBytes(vector: readonly number[]): Uint8Array {
  const view = new DataView(new ArrayBuffer(vector.length * 4));
  for (const [i, value] of vector.entries()) view.setFloat32(i * 4, value, true);
  return new Uint8Array(view.buffer);
}

/** Normalizes a vector to length 1, and encodes it for the wire. */
export function unitVector(vector: readonly number[]): Uint8Array {
  const length = Math.hypot(...vector);
  return vectorBytes(length === 0 ? vector : vector.map((value) => value / length));
}
