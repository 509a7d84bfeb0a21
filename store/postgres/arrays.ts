import { toHex } from '#contract/hex.ts';

/**
 * Formats array parameters as PostgreSQL literals, for statements with hundreds of rows. The driver would inspect each element separately,
 * which costs more than the statement.
 */
export function numbers(values: readonly (number | null)[]): string {
  return `{${values.map((value) => value ?? 'null').join(',')}}`;
}

const WORDS = /^[\w:,.-]*$/;

/** For strings that need no escaping, such as ids, digests and state names. @throws RangeError for any other string */
export function strings(values: readonly (string | null)[]): string {
  const text = values.map((value) => value ?? 'null').join(',');
  if (!WORDS.test(text)) throw new RangeError('an array element contains a character that needs escaping');
  return `{${text}}`;
}

export function byteas(values: readonly (Uint8Array | null)[]): string {
  return `{${values.map((value) => (value === null ? 'null' : `"\\\\x${toHex(value)}"`)).join(',')}}`;
}
