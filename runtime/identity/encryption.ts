import {
  createCipheriv,
  createDecipheriv,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
  randomBytes,
} from 'node:crypto';

/** Authenticated encryption with AES-256-GCM. `context` is not stored: decryption succeeds only with the same one. */

const CIPHER = 'aes-256-gcm';
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** HKDF-SHA-256. Keys for different purposes are independent. */
export function deriveKey(material: Uint8Array | string, purpose: string): Buffer {
  return Buffer.from(hkdfSync('sha256', material, '', purpose, KEY_BYTES));
}

/** Returns the nonce, the ciphertext and the tag. */
export function encrypt(key: Uint8Array, text: string, context: string): Buffer {
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv(CIPHER, key, nonce).setAAD(Buffer.from(context));
  return Buffer.concat([nonce, cipher.update(text, 'utf8'), cipher.final(), cipher.getAuthTag()]);
}

/** Null if the key or the context is wrong, or the bytes were changed. */
export function decrypt(key: Uint8Array, bytes: Uint8Array, context: string): string | null {
  try {
    const decipher = createDecipheriv(CIPHER, key, bytes.subarray(0, NONCE_BYTES), { authTagLength: TAG_BYTES });
    decipher.setAAD(Buffer.from(context)).setAuthTag(bytes.subarray(-TAG_BYTES));
    return Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()]).toString();
  } catch {
    return null;
  }
}

/** An X25519 key that exists only in this process's memory. */
export interface Recipient {
  /** 64 hex digits. */
  readonly publicKey: string;
  /** Decrypts the result of `encryptFor`; null as for `decrypt`. */
  decrypt(bytes: Uint8Array, context: string): string | null;
}

export function createRecipient(): Recipient {
  const { privateKey, publicKey } = generateKeyPairSync('x25519');
  const own = rawOf(publicKey);
  return {
    publicKey: own.toString('hex'),
    decrypt(bytes, context) {
      const sender = Buffer.from(bytes.subarray(0, KEY_BYTES));
      return decrypt(agreeKey(privateKey, sender, [sender, own]), bytes.subarray(KEY_BYTES), context);
    },
  };
}

/** Encrypts for a recipient's public key with a one-time key of the sender, which precedes the result of `encrypt`. */
export function encryptFor(recipientKey: string, text: string, context: string): Buffer {
  const { privateKey, publicKey } = generateKeyPairSync('x25519');
  const sender = rawOf(publicKey);
  const recipient = Buffer.from(recipientKey, 'hex');
  return Buffer.concat([sender, encrypt(agreeKey(privateKey, recipient, [sender, recipient]), text, context)]);
}

function rawOf(publicKey: KeyObject): Buffer {
  return publicKey.export({ format: 'der', type: 'spki' }).subarray(-KEY_BYTES);
}

function agreeKey(privateKey: KeyObject, other: Buffer, both: readonly Buffer[]): Buffer {
  const publicKey = createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x: other.toString('base64url') }, format: 'jwk' });
  return deriveKey(Buffer.concat([diffieHellman({ privateKey, publicKey }), ...both]), 'corpgrid encryption for a recipient');
}
