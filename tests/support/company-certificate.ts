// oxlint-disable-next-line import/no-unassigned-import -- @peculiar/x509 requires this polyfill
import 'reflect-metadata';

import { KeyObject, subtle } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import * as x509 from '@peculiar/x509';

import { pinOf } from '#runtime/net/pin.ts';

const ECDSA = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };

/** Writes the certificate of a private authority, and a server certificate for 127.0.0.1 that it has issued. */
export async function writeCompanyCertificate(
  folder: string,
  name: x509.JsonGeneralName = { type: 'ip', value: '127.0.0.1' },
): Promise<Record<'caFile' | 'certFile' | 'keyFile' | 'pin', string>> {
  const newKeys = () => subtle.generateKey(ECDSA, true, ['sign', 'verify']);
  const [authority, server] = await Promise.all([newKeys(), newKeys()]);
  const common = { signingAlgorithm: ECDSA, notBefore: new Date(Date.now() - 86_400_000), notAfter: new Date(Date.now() + 86_400_000) };
  const ca = await x509.X509CertificateGenerator.createSelfSigned({
    ...common,
    name: 'CN=Test authority',
    keys: authority,
    extensions: [new x509.BasicConstraintsExtension(true, undefined, true)],
  });
  const issued = await x509.X509CertificateGenerator.create({
    ...common,
    subject: 'CN=Test grid',
    issuer: ca.subject,
    publicKey: server.publicKey,
    signingKey: authority.privateKey,
    extensions: [new x509.SubjectAlternativeNameExtension([name])],
  });
  const files = { caFile: path.join(folder, 'ca.pem'), certFile: path.join(folder, 'cert.pem'), keyFile: path.join(folder, 'key.pem') };
  await writeFile(files.caFile, `${ca.toString('pem')}\n`);
  await writeFile(files.certFile, `${issued.toString('pem')}\n`);
  await writeFile(files.keyFile, KeyObject.from(server.privateKey).export({ format: 'pem', type: 'pkcs8' }), { mode: 0o600 });
  return { ...files, pin: pinOf(KeyObject.from(server.publicKey)) };
}
