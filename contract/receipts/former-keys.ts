import { z } from 'zod';

import { canonicalJson } from '#runtime/identity/canonical.ts';

import { DeviceId, PublicKey, Signature } from '../primitives.ts';

/**
 * A rotated or revoked device key. `until` is the number of jobs in the manifest log when the key ended. A receipt below that position was
 * sealed while the key was valid, and stays valid. At or above it, votes of a `rotated` key still count, and those of a `revoked` key do
 * not.
 */
export const FormerKey = z.strictObject({
  device: DeviceId,
  publicKey: PublicKey,
  reason: z.enum(['rotated', 'revoked']),
  until: z.number().int().nonnegative(),
  /** Milliseconds since 1970. */
  at: z.number().int().nonnegative(),
});
export type FormerKey = z.infer<typeof FormerKey>;

export const KeyList = z.strictObject({
  version: z.literal(1),
  gridKey: PublicKey,
  at: z.number().int().nonnegative(),
  /** In the order in which they ended. */
  keys: z.array(FormerKey).max(1_000_000),
});
export type KeyList = z.infer<typeof KeyList>;
export const SignedKeyList = z.strictObject({ list: KeyList, signature: Signature });
export type SignedKeyList = z.infer<typeof SignedKeyList>;

/** The bytes that the grid's signature covers. */
export function keyListBytes(list: KeyList): Uint8Array {
  return new TextEncoder().encode(`corpgrid.keys.v1\0${canonicalJson(list)}`);
}

/** A device's request to rotate its key. Both keys sign it, so that neither can be named without its holder. */
export const RotateRequest = z.strictObject({
  device: DeviceId,
  from: PublicKey,
  to: PublicKey,
  /** The signature by the old key, `from`. */
  leave: Signature,
  /** The signature by the new key, `to`. */
  enter: Signature,
});
export type RotateRequest = z.infer<typeof RotateRequest>;

/** What both keys sign. It names the old key, so it cannot be replayed after the rotation. */
export function rotateBytes({ device, from, to }: Pick<RotateRequest, 'device' | 'from' | 'to'>): Uint8Array {
  return new TextEncoder().encode(`corpgrid.rotate.v1\0${JSON.stringify([device, from, to])}`);
}
