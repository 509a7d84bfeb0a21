/**
 * Where a value of JSON has text that is no text for everybody: with U+0000, which PostgreSQL cannot read back out of JSON, or with half a
 * surrogate pair, which has no bytes that could be hashed or signed. Null when there is none.
 */
export function unlastingText(value: unknown): PropertyKey[] | null {
  if (typeof value === 'string') return value.isWellFormed() && !value.includes('\0') ? null : [];
  if (typeof value !== 'object' || value === null) return null;
  for (const [key, member] of Object.entries(value)) {
    const place = unlastingText(member) ?? unlastingText(key);
    if (place !== null) return [Array.isArray(value) ? Number(key) : key, ...place];
  }
  return null;
}
