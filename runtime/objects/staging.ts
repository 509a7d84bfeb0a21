import { sha256Hex } from '#runtime/identity/digest.ts';

const hashOf = (text: string): string => sha256Hex(new TextEncoder().encode(text));

/** What the areas of a tenant and of its people (`TENANT/NAME`) start with. */
export function stagingPrefix(owner: string): string {
  return hashOf(owner.replace(/\/.*/s, '')).slice(0, 32);
}

/** Names an owner's staging area in paths, keys and URLs: 64 hex digits, because an owner's name may be any text. */
export function stagingArea(owner: string): string {
  return stagingPrefix(owner) + hashOf(owner).slice(32);
}
