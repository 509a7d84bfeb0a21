import { secretHash } from '#actors/tenant/key.ts';
import { enrolBytes } from '#contract/agent/enrolment.ts';
import { rotateBytes } from '#contract/receipts/former-keys.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { isAdmissibleKey } from '#runtime/identity/signature-rules.ts';
import { verify } from '#runtime/identity/verify.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { tokenRefusal } from '../join/token-refusal.ts';

const ID_ALPHABET = '0123456789abcdefghijklmnopqrstuvwxyz';

/** Takes a token and a proof that the machine holds its key, instead of an API key. */
export function enrolRoute(serve: Serve, { services, host, randomBytes }: GatewayArgs): void {
  serve('POST /api/enrol', async ({ body: { token, publicKey, name, proof } }) => {
    // A key of small order would let anybody sign for this device.
    if (!isAdmissibleKey(publicKey)) throw new GridError('BAD_REQUEST', 'not a usable Ed25519 public key', { path: 'publicKey' });
    if (!verify(proof, enrolBytes({ token, publicKey, name }), publicKey)) {
      throw new GridError('BAD_REQUEST', 'the proof must be signed with the key of publicKey', { path: 'proof' });
    }
    const id = `dev-${[...randomBytes(10)].map((b) => ID_ALPHABET[b % ID_ALPHABET.length]).join('')}`;
    const hash = secretHash(token, sha256);
    const now = host.clock.wall();
    const device = await services.store.enrol(hash, { id, name, publicKey }, now);
    if (device === null) throw tokenRefusal(await services.store.findEnrolmentToken(hash), now);
    services.log.info({ device: device.id, name: device.name }, 'device enrolled');
    return { device: device.id, gridKey: services.key.publicKey };
  });

  /** Both keys sign the request; this endpoint takes no API key either. */
  serve('POST /api/rotate', async ({ body: rotation }) => {
    const { device, from, to, leave, enter } = rotation;
    if (!isAdmissibleKey(to)) throw new GridError('BAD_REQUEST', 'not a usable Ed25519 public key', { path: 'to' });
    const bytes = rotateBytes(rotation);
    for (const [path, signature, key] of [
      ['leave', leave, from],
      ['enter', enter, to],
    ] as const) {
      if (!verify(signature, bytes, key)) throw new GridError('BAD_REQUEST', `the key rotation is not signed by ${key}`, { path });
    }
    const known = await services.store.findDevice(device);
    // A retry after a lost response succeeds too.
    if (known?.publicKey === to && known.state !== 'revoked') return { device };
    if (!(await services.store.rotateKey(device, { from, to }, host.clock.wall()))) {
      throw new GridError('CONFLICT', "this is not the device's current key, or the new key has been used before", { path: 'from' });
    }
    services.log.info({ device }, 'key of a device replaced');
    return { device };
  });
}
