import { toHex } from '#contract/hex.ts';

/**
 * Array parameters of the statements that carry hundreds of rows, as PostgreSQL reads them. The driver would look at each element by
 * itself, which costs more than the rows do.
 */
export function numbers(values: readonly (number | null)[]): string {
  return `{${values.map((value) => value ?? 'null').join(',')}}`;
}

const WORDS = /^[\w:,.-]*$/;

/** For texts without a character that would have to be escaped: ids, digests, names of states. @throws RangeError for any other */
export function words(values: readonly (string | null)[]): string {
  const text = values.map((value) => value ?? 'null').join(',');
  if (!WORDS.test(text)) throw new RangeError('a text that is no word');
  return `{${text}}`;
}

export function byteas(values: readonly (Uint8Array | null)[]): string {
  return `{${values.map((value) => (value === null ? 'null' : `"\\\\x${toHex(value)}"`)).join(',')}}`;
}
