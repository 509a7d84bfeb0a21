/**
 * A state or a payload as JSON of at most `maxLength` characters, for display. Parentheses mark what JSON cannot hold.
 * The worker makes it, because the coordinator never deserializes what a machine has sent: a
 * structured clone of a few bytes can allocate gigabytes.
 */
export function previewOf(value: unknown, maxLength: number): string {
  let left = maxLength;
  function plain(_key: string, part: unknown): unknown {
    if ((left -= 1) < 0) return undefined;
    if (typeof part === 'bigint' || (typeof part === 'number' && !Number.isFinite(part))) return `(${typeof part} ${part})`;
    const isText = typeof part === 'string' || part instanceof RegExp || part instanceof Error;
    if (isText) {
      const text = String(part).slice(0, maxLength);
      left -= text.length;
      return text;
    }
    if (part instanceof Map || part instanceof Set) return { [part instanceof Map ? '(Map)' : '(Set)']: [...part].slice(0, left + 1) };
    if (ArrayBuffer.isView(part) || part instanceof ArrayBuffer) return `(${part.byteLength} bytes)`;
    return Array.isArray(part) && part.length > left ? part.slice(0, left + 1) : part;
  }
  try {
    const text = (JSON.stringify(value, plain) as string | undefined) ?? '';
    if (left >= 0 && text.length <= maxLength) return text;
    return `${text.slice(0, maxLength - 1).replace(/\p{Cs}$/u, '')}…`;
  } catch {
    return '(not representable as JSON)';
  }
}
