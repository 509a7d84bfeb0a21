import type { KeySummary } from './access.ts';

export function keyState({ revokedAt, expiresAt }: KeySummary, now: number): 'valid' | 'revoked' | 'expired' {
  if (revokedAt !== null) return 'revoked';
  return expiresAt !== undefined && expiresAt <= now ? 'expired' : 'valid';
}

/** Where the user signed in to get this key; undefined for a key that an admin created. */
export function signInOf({ session, cli }: KeySummary): 'browser' | 'cli' | undefined {
  return cli === true ? 'cli' : session === true ? 'browser' : undefined;
}

/** The fix for a key that is not valid. Its holder cannot create another with it. */
export const NEW_KEY_FIX =
  'ask an administrator for a new one (`corpgrid keys create NAME`); on the coordinator’s machine, `corpgrid keys recover` creates an admin key';
