export const IGNORED_HEADER = 'x-corpgrid-ignored';
/** Lists `Completion.schemaNotes`. */
export const SCHEMA_HEADER = 'x-corpgrid-schema';

/** Proxies refuse a response whose headers exceed 4 KiB in total, and the receipts header may take half of that. */
const MAX_HEADER_LENGTH = 1_000;
const MAX_NAME_LENGTH = 100;
const TRUNCATED = '...';

/** Field names are chosen by the client. Everything but the characters of an ordinary path is percent-encoded. */
function encodeName(name: string): string {
  if (name === '') return '""';
  const encode = (character: string): string => Buffer.from(character).toString('hex').toUpperCase().replaceAll(/../g, '%$&');
  return name.slice(0, MAX_NAME_LENGTH).replaceAll(/[^\w.[\]$=-]/gu, encode);
}

/**
 * The response header that names the request fields without effect: a comma-separated list without duplicates, in ASCII. A list that is too
 * long ends in `...`. There is no header for an empty list.
 */
export function ignoredHeader(fields: readonly string[] = [], header = IGNORED_HEADER): Record<string, string> {
  if (fields.length === 0) return {};
  const names: string[] = [];
  let length = TRUNCATED.length;
  for (const field of new Set(fields)) {
    const name = encodeName(field);
    length += name.length + ', '.length;
    names.push(length > MAX_HEADER_LENGTH ? TRUNCATED : name);
    if (length > MAX_HEADER_LENGTH) break;
  }
  return { [header]: names.join(', ') };
}
