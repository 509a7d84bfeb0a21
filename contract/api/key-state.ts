import type { KeySummary } from './access.ts';

export function keyState({ revokedAt, expiresAt }: KeySummary, now: number): 'valid' | 'revoked' | 'expired' {
  if (revokedAt !== null) return 'revoked';
  return expiresAt !== undefined && expiresAt <= now ? 'expired' : 'valid';
}
