import type { KeySummary } from './access.ts';

export function keyState({ revokedAt, expiresAt }: KeySummary, now: number): 'valid' | 'revoked' | 'expired' {
  if (revokedAt !== null) return 'revoked';
  return expiresAt !== undefined && expiresAt <= now ? 'expired' : 'valid';
}

/** Where the user signed in to get this key; undefined for a key that an admin created. */
export function signInOf({ session, cli }: KeySummary): 'browser' | 'cli' | undefined {
  return cli === true ? 'cli' : session === true ? 'browser' : undefined;
}
