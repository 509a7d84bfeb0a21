// oxlint-disable-next-line import/no-unassigned-import -- @peculiar/x509 requires this polyfill
import 'reflect-metadata';

import { createPublicKey, subtle } from 'node:crypto';

import * as x509 from '@peculiar/x509';

import { type KeyPair, privateKeyOf } from '#runtime/identity/keys.ts';

const ED25519 = { name: 'Ed25519' };

/** A self-signed certificate of the device key. Peers compare only its key, so its name and dates mean nothing. */
export async function certificateOf(pair: KeyPair): Promise<{ readonly key: string; readonly cert: string }> {
  const key = privateKeyOf(pair);
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: 'CN=CorpGrid device',
    signingAlgorithm: ED25519,
    keys: {
      privateKey: await subtle.importKey('jwk', key.export({ format: 'jwk' }), ED25519, false, ['sign']),
      publicKey: await subtle.importKey('jwk', createPublicKey(key).export({ format: 'jwk' }), ED25519, true, ['verify']),
    },
  });
  return { key: key.export({ format: 'pem', type: 'pkcs8' }), cert: certificate.toString('pem') };
}
