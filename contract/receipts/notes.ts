import { toHex } from '../hex.ts';
import type { Sha256Function } from './merkle.ts';

/**
 * What the grid says about a result besides the signed statements.
 *
 * Verifiers of every version refuse unknown fields, and the leaves of sealed jobs cannot change. So a note is an entry of the receipt's
 * `outputs`, a map from SHA-256 to bytes whose extra entries those verifiers ignore. It is not signed: its absence proves nothing.
 */
const PREFIX = 'corpgrid.note.v1: ';

export const SAME_OWNER_WARNING =
  'devices of one owner confirmed each other; `constraints: { distinctOwners: true }` in the job demands different owners';

const WARNINGS = {
  /** The quorum was reached only by counting devices of one owner separately. */
  'same owner': SAME_OWNER_WARNING,
  entered: 'entered: a user ran `corpgrid exec` in the shard’s sandbox, and may have changed the result',
};

/** The entry to add to `outputs`. */
export function receiptNote(name: keyof typeof WARNINGS, sha256: Sha256Function): Record<string, string> {
  return { [toHex(sha256(new TextEncoder().encode(PREFIX + name)))]: btoa(PREFIX + name) };
}

export function warningsOfNotes(outputs: Readonly<Record<string, string>>): string[] {
  return Object.entries(WARNINGS).flatMap(([name, warning]) => (Object.values(outputs).includes(btoa(PREFIX + name)) ? warning : []));
}
