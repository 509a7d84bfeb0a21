/**
 * Encodes reasoning, or the summary of a compaction, as `encrypted_content`. Clients that store a conversation themselves request it, and
 * many send back only that field. It is not secret, because the client may read both; the marker distinguishes it from content that another
 * server encrypted.
 */

const MARK = 'corpgrid-1.';

export function encodeReasoning(text: string): string {
  return MARK + Buffer.from(text).toString('base64url');
}

/** Null if another server encoded it. */
export function decodeReasoning(encoded: string): string | null {
  return encoded.startsWith(MARK) ? Buffer.from(encoded.slice(MARK.length), 'base64url').toString() : null;
}
