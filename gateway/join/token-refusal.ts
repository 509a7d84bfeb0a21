import { GridError } from '#runtime/errors.ts';
import type { EnrolmentTokenRow } from '#store/rows.ts';

export function isTokenValid(token: EnrolmentTokenRow | null, now: number): boolean {
  return token !== null && token.usesLeft > 0 && token.expiresAt > now;
}

/** Tells the holder of a token why it was refused. Revoking a token sets its uses to zero, so the two cannot be told apart. */
export function tokenRefusal(token: EnrolmentTokenRow | null, now: number): GridError {
  const refusal = (reason: string, fix = 'ask an administrator for a new one: `corpgrid tokens create`'): GridError =>
    new GridError('BAD_TOKEN', reason, { path: 'token', fix });
  if (token === null) return refusal('the enrolment token is unknown, used up, expired or revoked');
  if (isTokenValid(token, now)) return refusal('this machine’s key was revoked or replaced', 'enrol it with an empty state folder');
  if (token.usesLeft === 0) return refusal('the enrolment token is used up or revoked');
  return refusal(`the enrolment token expired at ${new Date(token.expiresAt).toISOString()}`);
}
