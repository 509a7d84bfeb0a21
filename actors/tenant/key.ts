import { toHex } from '#contract/hex.ts';
import type { Sha256Function } from '#contract/receipts/merkle.ts';
import { TEMPORARY_TOKEN } from '#contract/agent/temporary-token.ts';

/**
 * The secrets with which users and machines authenticate.
 *
 *   API key           cg_<16 characters: its public id>_<32 characters: the secret>
 *   enrolment token   cgt_<32 characters: the secret>, or cgt_tmp_<the same> for temporary devices
 *   sign-in code      cgs_<32 characters: the secret>, or cgl_<the same> in a login line
 *
 * The characters are base62, so that a double click selects the whole secret and no shell or URL needs quoting. 32 of them are 190 random
 * bits, which cannot be guessed, so a plain SHA-256 is enough for storage and lookup; only passwords need a slow hash. The grid stores only
 * the hash, and shows the secret once.
 */

const BASE62 = '0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';
/** Random bytes from this value on are discarded to avoid modulo bias: 248 is the largest multiple of 62 in a byte. */
const UNBIASED = 248;

const API_KEY = /^cg_([0-9A-Za-z]{16})_[0-9A-Za-z]{32}$/;
const ENROLMENT_TOKEN = /^cgt_(?:tmp_)?[0-9A-Za-z]{32}$/;

/** The prefix of the names of keys that `corpgrid keys recover` has made. */
export const RECOVERED = 'recovered by ';

const encoder = new TextEncoder();

/** Returns this many unpredictable bytes. */
export type RandomBytes = (count: number) => Uint8Array;

export interface NewApiKey {
  /** Not secret: names the key in lists, logs and audit. */
  readonly id: string;
  /** The whole key: shown once, never stored. */
  readonly key: string;
  /** The hash under which the key is stored. */
  readonly hash: string;
}

export function makeApiKey(random: RandomBytes, sha256: Sha256Function): NewApiKey {
  const id = randomText(16, random);
  const key = `cg_${id}_${randomText(32, random)}`;
  return { id, key, hash: secretHash(key, sha256) };
}

/** The id inside an API key, or null if the text is not shaped like one. It does not check that the key is valid. */
export function parseApiKey(text: string): { readonly id: string } | null {
  const id = API_KEY.exec(text)?.[1];
  return id === undefined ? null : { id };
}

export interface NewEnrolmentToken {
  readonly token: string;
  readonly hash: string;
}

export function makeEnrolmentToken(random: RandomBytes, sha256: Sha256Function, isTemporary = false): NewEnrolmentToken {
  const token = `${isTemporary ? TEMPORARY_TOKEN : 'cgt_'}${randomText(32, random)}`;
  return { token, hash: secretHash(token, sha256) };
}

export function makeSignInCode(
  random: RandomBytes,
  sha256: Sha256Function,
  prefix = 'cgs_',
): { readonly code: string; readonly hash: string } {
  const code = `${prefix}${randomText(32, random)}`;
  return { code, hash: secretHash(code, sha256) };
}

/** A token's public id, for lists and logs. It is also the principal of machines that enrolled with a token without an owner. */
export function tokenIdOf(hash: string): string {
  return hash.slice(0, 16);
}

/** True when the text has the form of an enrolment token. */
export function isEnrolmentToken(text: string): boolean {
  return ENROLMENT_TOKEN.test(text);
}

/** SHA-256 of the whole text in hex: the form in which keys and tokens are stored. */
export function secretHash(text: string, sha256: Sha256Function): string {
  return toHex(sha256(encoder.encode(text)));
}

/** Compares two secrets, or two hashes, in a time that depends on their lengths only. */
export function equalSecrets(a: string, b: string): boolean {
  const left = encoder.encode(a);
  const right = encoder.encode(b);
  let difference = left.length ^ right.length;
  for (let i = 0; i < left.length; i++) difference |= (left[i] ?? 0) ^ (right[i] ?? 0);
  return difference === 0;
}

function randomText(length: number, random: RandomBytes): string {
  let text = '';
  while (text.length < length) {
    for (const byte of random(length)) {
      if (byte < UNBIASED && text.length < length) text += BASE62.charAt(byte % 62);
    }
  }
  return text;
}
