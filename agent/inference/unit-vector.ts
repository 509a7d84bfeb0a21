/** A vector as it travels: of length 1, float32, and little-endian whatever the machine is. */
export function unitVector(vector: readonly number[]): Uint8Array {
  const length = Math.hypot(...vector);
  const view = new DataView(new ArrayBuffer(vector.length * 4));
  for (const [i, value] of vector.entries()) view.setFloat32(i * 4, length === 0 ? 0 : value / length, true);
  return new Uint8Array(view.buffer);
}
