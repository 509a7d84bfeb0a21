import { storableText } from './rules/storable-text.ts';

const OWNER = 'owner:';

/** Whether the principal names a person or a group. Otherwise it names a token, whose machines can belong to anyone. */
export function isOwner(principal: string): boolean {
  return principal.startsWith(OWNER);
}

/** The principal of the devices that enrol with a token: its owner, or the token itself if it has none. */
export function principalOf(tokenHash: string, owner: string | undefined): string {
  return owner === undefined ? `token:${tokenHash.slice(0, 16)}` : `${OWNER}${storableText(owner)}`;
}
