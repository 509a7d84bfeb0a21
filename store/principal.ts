import { storableText } from './storable-text.ts';

const OWNER = 'owner:';

/** Whether a person or a group is named by it. Machines that came with one token may be anybody's. */
export function isOwner(principal: string): boolean {
  return principal.startsWith(OWNER);
}

/** Who vouches for the devices that come with a token: its owner, or the token itself when it has none. */
export function principalOf(tokenHash: string, owner: string | undefined): string {
  return owner === undefined ? `token:${tokenHash.slice(0, 16)}` : `${OWNER}${storableText(owner)}`;
}
