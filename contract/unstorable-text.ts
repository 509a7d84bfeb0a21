/**
 * The path of the first string in a JSON value that cannot be stored, or null. PostgreSQL cannot read U+0000 back from JSON, and a lone
 * surrogate has no UTF-8 bytes to hash or sign.
 */
export function findUnstorableText(value: unknown): PropertyKey[] | null {
  if (typeof value === 'string') return value.isWellFormed() && !value.includes('\0') ? null : [];
  if (typeof value !== 'object' || value === null) return null;
  for (const [key, member] of Object.entries(value)) {
    const place = findUnstorableText(member) ?? findUnstorableText(key);
    if (place !== null) return [Array.isArray(value) ? Number(key) : key, ...place];
  }
  return null;
}
