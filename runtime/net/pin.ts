import type { KeyObject } from 'node:crypto';

import { GridError } from '#runtime/errors.ts';

/**
 * Certificate pins, in the form that `curl --pinnedpubkey` takes: `sha256//` and the base64 SHA-256 of the DER SubjectPublicKeyInfo.
 * Several pins, separated by `;`, accept any of their keys.
 */

const PIN = /^sha256\/\/[A-Za-z0-9+/]{43}=$/;

/** The `code` of the error with which a connection fails when the server has another key. */
export const PIN_MISMATCH = 'ERR_PIN_MISMATCH';

/** Node's codes for a certificate that the system's authorities do not vouch for, or not for this host. */
const UNTRUSTED = /SELF_SIGNED|^UNABLE_TO_(?:VERIFY|GET_ISSUER)|^CERT_|^ERR_TLS_CERT_ALTNAME_INVALID$/;

export function pinOf(publicKey: KeyObject): string {
  const hash = process
    .getBuiltinModule('node:crypto')
    .createHash('sha256')
    .update(publicKey.export({ format: 'der', type: 'spki' }));
  return `sha256//${hash.digest('base64')}`;
}

/** @throws GridError BAD_CONFIGURATION */
export function parsePins(text: string): string[] {
  const pins = text.split(';').map((pin) => pin.trim());
  if (pins.every((pin) => PIN.test(pin))) return pins;
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a certificate pin`, {
    path: '--pin',
    fix: 'give it as `corpgrid up` printed it: sha256// and 44 base64 characters',
  });
}

/** Explains a connection to a grid that failed in the TLS handshake. Returns null for any other failure. */
export function tlsProblem(error: unknown, url: string): GridError | null {
  const cause = error instanceof Error && error.cause instanceof Error ? error.cause : error;
  if (!(cause instanceof Error) || !('code' in cause)) return null;
  const problem = (message: string, path: string, fix: string): GridError => new GridError('UNREACHABLE', message, { path, fix, cause });
  const code = String(cause.code);
  if (code === PIN_MISMATCH)
    return problem(cause.message, '--pin', 'check the URL, and compare the pin with the one that `corpgrid up` prints');
  if (UNTRUSTED.test(code)) {
    const fix =
      'give the pin from your login line or from `corpgrid up` with --pin or CORPGRID_PIN, or your certificate authority in NODE_EXTRA_CA_CERTS';
    return problem(`the certificate of ${url} is not trusted: ${cause.message}`, '--pin', fix);
  }
  if (code === 'ERR_SSL_WRONG_VERSION_NUMBER' || code === 'ERR_SSL_PACKET_LENGTH_TOO_LONG')
    return problem(`the server at ${url} does not use TLS`, '--url', 'start the grid with `--tls auto`, or use an http:// URL');
  return null;
}
