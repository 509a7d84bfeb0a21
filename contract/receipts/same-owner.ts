import { toHex } from '../hex.ts';
import type { Sha256Function } from './merkle.ts';

/**
 * The note in a receipt whose quorum was reached only by counting devices of one owner separately.
 *
 * Released verifiers refuse unknown fields, and the leaves of sealed jobs cannot change. So the note is an entry of the receipt's
 * `outputs`, a map from SHA-256 to bytes whose extra entries those verifiers ignore. It is not signed: its absence proves nothing.
 */
const NOTE = 'corpgrid.note.v1: same owner';

export const SAME_OWNER_WARNING =
  'devices of one owner confirmed each other; `constraints: { distinctOwners: true }` in the job demands different owners';

/** The entry to add to `outputs`. */
export function sameOwnerNote(sha256: Sha256Function): Record<string, string> {
  return { [toHex(sha256(new TextEncoder().encode(NOTE)))]: btoa(NOTE) };
}

export function hasSameOwnerNote(outputs: Readonly<Record<string, string>>): boolean {
  return Object.values(outputs).includes(btoa(NOTE));
}
