import { createPublicKey, type KeyObject, verify as nativeVerify } from 'node:crypto';

import { parseAdmissibleSignature } from './signature-rules.ts';
import { verifyPure } from './verify-pure.ts';

/** A fleet reuses the same few thousand keys, so they are imported once. */
const KEYS_KEPT = 4_096;
const keys = new Map<string, KeyObject>();

/**
 * True if the signature is valid by the rules of `signature-rules.ts`. It agrees with `verifyPure` on every input, and is tens of times
 * faster. Never throws on hostile input.
 *
 * @param signature 64 bytes, or 128 lower-case hex digits
 * @param message the signed bytes
 * @param publicKey 64 lower-case hex digits
 */
export function verify(signature: string | Uint8Array, message: Uint8Array, publicKey: string): boolean {
  // The native equation is cofactorless too, but versions differ in which keys and nonces they accept, so those are checked first.
  const parts = parseAdmissibleSignature(signature, publicKey);
  if (parts === null) return false;
  try {
    return nativeVerify(null, message, keyObject(publicKey, parts.publicKey), parts.signature);
  } catch {
    // This build of OpenSSL has no Ed25519 (FIPS builds) or cannot import the key, so use the JavaScript verifier.
    return verifyPure(signature, message, publicKey);
  }
}

function keyObject(hex: string, bytes: Uint8Array): KeyObject {
  let key = keys.get(hex);
  if (key === undefined) {
    // As a JWK (RFC 8037), which Node imports in less than half the time of DER.
    key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x: Buffer.from(bytes).toString('base64url') }, format: 'jwk' });
    // Keys that were never enrolled arrive here too (receipts, enrolment), so the cache is bounded.
    if (keys.size >= KEYS_KEPT) keys.clear();
    keys.set(hex, key);
  }
  return key;
}
