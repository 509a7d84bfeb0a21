/** The FNV-1a hash of a value's JSON. It recognises a value that is not stored itself, because it may contain secrets. */
export function checksumOf(value: unknown): number {
  return new TextEncoder().encode(JSON.stringify(value ?? null)).reduce((sum, byte) => Math.imul(sum ^ byte, 0x0100_0193), 0x811c_9dc5);
}
