import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { createSecureContext } from 'node:tls';

import type { ServerTls } from '#gateway/context.ts';
import { GridError } from '#runtime/errors.ts';
import { pinOf } from '#runtime/net/pin.ts';
import { pinOrigins } from '#runtime/net/pinned.ts';
import type { Log } from '#runtime/observe/log.ts';

/** An automatic certificate, or the PEM files of a certificate chain and its private key. */
export type TlsOption = 'auto' | { readonly certFile: string; readonly keyFile: string };

export interface OpenedTls extends ServerTls {
  readonly certFile: string;
}

interface TlsSettings {
  readonly tls?: TlsOption | undefined;
  readonly dataFolder: string;
  readonly listen: string;
  readonly advertise?: string | undefined;
  readonly publicUrl?: string | undefined;
  readonly log: Log;
}

/** Undefined: plain HTTP. `seed` is the secret of the grid key, and `served` the certificate of a coordinator that runs. */
export async function openTls(settings: TlsSettings, seed: Uint8Array, now: number, served?: string): Promise<OpenedTls | undefined> {
  const { tls, dataFolder, listen, advertise, publicUrl, log } = settings;
  if (tls === undefined) return undefined;
  if (tls !== 'auto') return readTlsFiles(tls, log, now);
  const { automaticCertificate } = await import('./automatic-certificate.ts');
  const hosts = [listen, ...[advertise, publicUrl].flatMap((url) => URL.parse(url ?? '')?.hostname ?? [])];
  return automaticCertificate({ seed, folder: path.join(dataFolder, 'tls'), hosts, now, served });
}

/** Renews an automatic certificate, or reads renewed files. It changes `tls` in place, and returns whether it did. */
export async function renewTls(settings: TlsSettings, seed: Uint8Array, now: number, tls: OpenedTls): Promise<boolean> {
  const next = await openTls(settings, seed, now, tls.cert);
  if (next === undefined || next.cert === tls.cert) return false;
  if (next.pin !== tls.pin && (tls.isSelfSigned || next.isSelfSigned))
    throw new GridError('BAD_CONFIGURATION', `${next.certFile} has another key`, {
      fix: `give agents and clients its pin ${next.pin}, and then restart the coordinator`,
    });
  Object.assign(tls, next);
  settings.log.warn({ certFile: tls.certFile }, 'the TLS certificate was renewed; clients that trust a copy of it need the new one');
  return true;
}

/** Another coordinator must have this one's TLS key. Given certificates may differ, if an authority vouches for them. */
export function pinPeer(address: string, option: TlsOption | undefined, tls: ServerTls | undefined): void {
  if (address.startsWith('https:')) pinOrigins([address], tls?.pin, { orAuthorities: option !== 'auto' });
}

/** @throws GridError BAD_CONFIGURATION if a file is unreadable or invalid, or the key is not the certificate's */
async function readTlsFiles({ certFile, keyFile }: Exclude<TlsOption, 'auto'>, log: Log, now: number): Promise<OpenedTls> {
  const [cert, certificate] = await readPem(certFile, '--tls-cert', 'a PEM certificate', (pem) => new X509Certificate(pem));
  const [key, privateKey] = await readPem(keyFile, '--tls-key', 'an unencrypted PEM private key', (pem) => createPrivateKey(pem));
  if (!certificate.checkPrivateKey(privateKey))
    throw new GridError('BAD_CONFIGURATION', `the key in ${keyFile} does not belong to the certificate in ${certFile}`, {
      path: '--tls-key',
      fix: 'give the certificate’s own key, and put the server’s certificate first in the chain',
    });
  try {
    createSecureContext({ cert, key });
  } catch (cause) {
    const fix = 'give an intact PEM chain with an ECDSA key or an RSA key of at least 2048 bits';
    throw new GridError('BAD_CONFIGURATION', `TLS cannot use ${certFile}: ${String(cause)}`, { path: '--tls-cert', fix, cause });
  }
  if (certificate.validToDate.getTime() < now) log.warn({ certFile, validTo: certificate.validTo }, 'the TLS certificate has expired');
  return { cert, key, certFile, pin: pinOf(certificate.publicKey), isSelfSigned: certificate.verify(certificate.publicKey) };
}

async function readPem<T>(file: string, flag: string, expected: string, parse: (pem: string) => T): Promise<[string, T]> {
  const detail = { path: flag, fix: `give a readable file with ${expected}` };
  const pem = await readFile(file, 'utf8').catch((cause: NodeJS.ErrnoException) => {
    throw new GridError('BAD_CONFIGURATION', `${file} cannot be read (${cause.code})`, { ...detail, cause });
  });
  try {
    return [pem, parse(pem)];
  } catch (cause) {
    throw new GridError('BAD_CONFIGURATION', `${file} does not contain ${expected}`, { ...detail, cause });
  }
}
