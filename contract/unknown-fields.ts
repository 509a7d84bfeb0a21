import { z } from 'zod';

/** The most unknown fields that a message lists. */
const MAX_NAMED = 5;
/** The maximum edit distance for a suggestion, and the same for names of up to four letters. */
const MAX_DISTANCE = 2;
const MAX_DISTANCE_IF_SHORT = 1;
/** The minimum length of a prefix that counts as a near match. */
const MIN_PREFIX_LENGTH = 3;

/** The message for unknown fields. It suggests the intended names, or else lists the valid ones. */
export function unknownFields(keys: readonly string[], known: readonly string[]): string {
  const named = keys.slice(0, MAX_NAMED).map((name) => ({ name, meant: nearest(name, known) }));
  const words = named.map(({ name, meant }) => (meant === undefined ? name : `${name} (did you mean ${meant}?)`));
  const more = keys.length > named.length ? ` and ${keys.length - named.length} more` : '';
  const isClear = known.length === 0 || named.every(({ meant }) => meant !== undefined);
  return `unknown field${keys.length === 1 ? '' : 's'} ${words.join(', ')}${more}${isClear ? '' : `; there are ${known.join(', ')}`}`;
}

/** The known name of which `name` is probably a misspelling. */
export function nearest(name: string, known: readonly string[]): string | undefined {
  const given = name.toLowerCase();
  const max = given.length > 4 ? MAX_DISTANCE : MAX_DISTANCE_IF_SHORT;
  return known
    .map((field) => ({ field, wrong: editDistance(given, field.toLowerCase(), max) }))
    .filter(({ wrong }) => wrong <= max)
    .sort((a, b) => a.wrong - b.wrong)[0]?.field;
}

/** The edit distance (Levenshtein), or infinity when it must be more than `max`; a name and the beginning of it are 1 apart. */
function editDistance(a: string, b: string, max: number): number {
  if (a !== b && Math.min(a.length, b.length) >= MIN_PREFIX_LENGTH && (a.startsWith(b) || b.startsWith(a))) return 1;
  // Names come from untrusted clients, and may be very long.
  if (Math.abs(a.length - b.length) > max) return Number.POSITIVE_INFINITY;
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (const [i, letter] of Array.from(a).entries()) {
    const next = [i + 1];
    for (let j = 0; j < b.length; j++) {
      const replaced = (row[j] ?? 0) + (letter === b[j] ? 0 : 1);
      next.push(Math.min(replaced, (row[j + 1] ?? 0) + 1, (next[j] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}

// zod exposes an object's valid fields only during parsing: its errors omit them, and a union's branch cannot be identified later.
z.config({
  customError: (issue) =>
    issue.code === 'unrecognized_keys'
      ? unknownFields(issue.keys, issue.inst instanceof z.ZodObject ? Object.keys(issue.inst.shape) : [])
      : undefined,
});
