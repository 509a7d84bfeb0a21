// oxlint-disable-next-line import/no-unassigned-import -- @peculiar/x509 requires this polyfill
import 'reflect-metadata';

import { createECDH, createPrivateKey, createPublicKey, hkdfSync, type KeyObject, subtle, X509Certificate } from 'node:crypto';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import path from 'node:path';

import * as x509 from '@peculiar/x509';

import type { ServerTls } from '#gateway/context.ts';
import { pinOf } from '#runtime/net/pin.ts';

const DAY_MS = 86_400_000;
/** Apple's systems refuse server certificates that are valid for more than 825 days. */
const VALID_MS = 800 * DAY_MS;
/** Clients that trust a copy of the certificate need the new one, so a running coordinator renews it later than one that starts. */
const RENEW_BEFORE_MS = { starting: 365 * DAY_MS, running: 60 * DAY_MS };
const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
const ECDSA = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };

export interface CertificateOptions {
  /** The secret of the grid key. */
  readonly seed: Uint8Array;
  readonly folder: string;
  /** Host names and addresses beyond those of this machine. */
  readonly hosts: readonly string[];
  readonly now: number;
  /** The certificate that the running coordinator serves. It is replaced only because of its dates. */
  readonly served?: string | undefined;
}

/**
 * A self-signed certificate whose key is derived from the grid key, so that all coordinators of a grid, and a restored export, have one
 * pin. The stored certificate is reused while it fits, because browsers remember an exception per certificate.
 */
export async function automaticCertificate({
  seed,
  folder,
  hosts,
  now,
  served,
}: CertificateOptions): Promise<ServerTls & { certFile: string }> {
  const privateKey = deriveKey(seed);
  const names = [...new Set([...ownNames(), ...hosts.map((host) => host.replace(/^\[|\]$/g, ''))])].filter(isCertifiable);
  const certFile = path.join(folder, 'cert.pem');
  const previousFile = path.join(folder, 'previous.pem');
  const read = (file: string): Promise<string> => readFile(file, 'utf8').catch(() => '');
  const until = now + RENEW_BEFORE_MS[served === undefined ? 'starting' : 'running'];
  const isUsable = (pem: string): boolean => fits(pem, privateKey, served === undefined ? names : [], now, until);
  let cert = served ?? (await read(certFile));
  // After a wrong clock was corrected, the previous certificate is used again, because clients already trust it. A certificate from a clock
  // that was behind may still be valid.
  const previous = await read(previousFile);
  const startOf = (pem: string): number => new X509Certificate(pem).validFromDate.getTime();
  if (!isUsable(cert) || (isUsable(previous) && startOf(previous) > startOf(cert))) {
    await mkdir(folder, { recursive: true });
    if (cert !== '') await writeFile(previousFile, cert);
    cert = isUsable(previous) ? previous : await issue(privateKey, names, now);
    await writeFile(certFile, cert);
  }
  const key = privateKey.export({ format: 'pem', type: 'pkcs8' });
  return { cert, key, certFile, pin: pinOf(createPublicKey(privateKey)), isSelfSigned: true };
}

/**
 * Browsers do not accept Ed25519 certificates, so this is a P-256 key (FIPS 186-5, A.2.1). Changing the derivation changes every grid's
 * pin.
 */
function deriveKey(seed: Uint8Array): KeyObject {
  const bits = Buffer.from(hkdfSync('sha256', seed, '', 'corpgrid tls p-256', 48));
  const scalar = (BigInt(`0x${bits.toString('hex')}`) % (P256_ORDER - 1n)) + 1n;
  const secret = Buffer.from(scalar.toString(16).padStart(64, '0'), 'hex');
  const curve = createECDH('prime256v1');
  curve.setPrivateKey(secret);
  const point = curve.getPublicKey();
  const x = point.toString('base64url', 1, 33);
  const y = point.toString('base64url', 33);
  return createPrivateKey({ format: 'jwk', key: { kty: 'EC', crv: 'P-256', d: secret.toString('base64url'), x, y } });
}

/** Without the machine's IPv6 addresses, which often change daily. */
function ownNames(): string[] {
  const addresses = Object.values(networkInterfaces()).flatMap((all = []) => all.filter(({ family }) => family === 'IPv4'));
  return ['localhost', '127.0.0.1', '::1', hostname().toLowerCase(), ...addresses.map(({ address }) => address)];
}

function isCertifiable(name: string): boolean {
  return isIP(name) === 0 ? /^[\w.-]+$/.test(name) : name !== '0.0.0.0' && name !== '::';
}

function fits(pem: string, key: KeyObject, names: readonly string[], now: number, until: number): boolean {
  try {
    const stored = new X509Certificate(pem);
    const covers = (name: string): boolean => (isIP(name) === 0 ? stored.checkHost(name) : stored.checkIP(name)) !== undefined;
    const isValid = stored.validFromDate.getTime() <= now && stored.validToDate.getTime() > until;
    return isValid && stored.checkPrivateKey(key) && stored.verify(stored.publicKey) && names.every(covers);
  } catch {
    return false;
  }
}

async function issue(key: KeyObject, names: readonly string[], now: number): Promise<string> {
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: 'CN=CorpGrid',
    notBefore: new Date(now - DAY_MS),
    notAfter: new Date(now + VALID_MS),
    signingAlgorithm: ECDSA,
    keys: {
      privateKey: await subtle.importKey('jwk', key.export({ format: 'jwk' }), ECDSA, false, ['sign']),
      publicKey: await subtle.importKey('jwk', createPublicKey(key).export({ format: 'jwk' }), ECDSA, true, ['verify']),
    },
    extensions: [
      // Not an authority: a client that trusts this file trusts it for these names only.
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension(names.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }))),
    ],
  });
  return `${certificate.toString('pem')}\n`;
}
