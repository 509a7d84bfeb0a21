import { createHash } from 'node:crypto';

import { ASK } from '#actors/ask-deadlines.ts';
import type { Principal, TenantRef } from '#actors/tenant/tenant.protocol.ts';
import { GridError } from '#runtime/errors.ts';
import type { SignInCodeRow } from '#store/access-log.ts';

/**
 * The row of a login code holds its API key, encrypted with the code, which the grid does not store. So the code gives that very key, with
 * its limits, expiry and revocation. Each code encrypts one key, and a damaged key fails its authentication, so a one-time pad is enough.
 */

function withPad(bytes: Buffer, code: string): Buffer {
  const pad = createHash('shake256', { outputLength: bytes.length }).update(`corpgrid.login.v1\n${code}`).digest();
  return Buffer.from(bytes.map((byte, at) => byte ^ pad.readUInt8(at)));
}

export const encryptKey = (key: string, code: string): string => withPad(Buffer.from(key), code).toString('base64');

/** @throws GridError UNAUTHENTICATED if the code has no row, or its key is no longer valid */
export async function openLoginCode(tenants: TenantRef, row: SignInCodeRow | null, code: string): Promise<{ key: string; by: Principal }> {
  const key = withPad(Buffer.from(row?.encryptedKey ?? '', 'base64'), code).toString();
  const by = await tenants.reauthenticate(key, ASK);
  if (by !== null) return { key, by };
  throw new GridError('UNAUTHENTICATED', 'the login code was already used or has expired, or its key was revoked', {
    fix: 'get a new line in the web UI under Settings → Account, or from an admin',
  });
}
