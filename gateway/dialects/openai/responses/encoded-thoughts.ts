/**
 * Thoughts as `encrypted_content`. Clients that keep a conversation themselves ask for it, and many hand back that and nothing else of a thought. There
 * is nothing to hide, as the thoughts stand beside it; the mark tells ours from what another server has locked.
 */

const MARK = 'corpgrid-1.';

export function encodeThoughts(text: string): string {
  return MARK + Buffer.from(text).toString('base64url');
}

/** Null: another server made it. */
export function decodeThoughts(encoded: string): string | null {
  return encoded.startsWith(MARK) ? Buffer.from(encoded.slice(MARK.length), 'base64url').toString() : null;
}
