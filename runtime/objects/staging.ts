import { sha256Hex } from '#runtime/identity/digest.ts';

/** Names a tenant's staging area in paths, keys and URLs: 64 hex digits, because a tenant's name may be any text. */
export function stagingArea(tenant: string): string {
  return sha256Hex(new TextEncoder().encode(tenant));
}
