import { hash } from 'node:crypto';

/**
 * A signature for scenarios without forgers: a hash over the public key and the message.
 *
 * Like Ed25519 it detects a different message or signer, at a tenth of the cost (Ed25519 takes a seventh of a run). Forgery is covered by
 * the attack tests, with real cryptography. The quick tier also runs its slice of the scenarios with Ed25519, and checks that both give the
 * same result.
 */
export function quickSignature(message: Uint8Array, publicKey: string): Uint8Array {
  return hash('sha512', Buffer.concat([Buffer.from(publicKey), message]), 'buffer');
}
