import { storableText } from './rules/storable-text.ts';

const OWNER = 'owner:';
export const TEMPORARY = 'temporary:';

/** A source names what starts temporary devices. This is the source of the devices that a pool's autoscaler starts. */
export const sourceOfPool = (pool: string): string => `pool ${pool}`;
export const principalOfPool = (pool: string): string => TEMPORARY + sourceOfPool(pool);

/** Whether the principal names a source of temporary devices. A source can enrol any number, so they are one voter under every rule. */
export function isTemporary(principal: string): boolean {
  return principal.startsWith(TEMPORARY);
}

/** Whether the principal names a person or a group. Otherwise it names a token, whose machines can belong to anyone. */
export function isOwner(principal: string): boolean {
  return principal.startsWith(OWNER);
}

/** The principal of the devices that enrol with a token: its source or its owner, or else the token itself. */
export function principalOf(tokenHash: string, owner: string | undefined, source?: string): string {
  if (source !== undefined) return `${TEMPORARY}${storableText(source)}`;
  return owner === undefined ? `token:${tokenHash.slice(0, 16)}` : `${OWNER}${storableText(owner)}`;
}
