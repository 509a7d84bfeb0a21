import { sha256 } from '#runtime/identity/digest.ts';
import type { AccessLogMethods, SignInCodeRow } from '#store/access-log.ts';

import { makeSignInCode, type RandomBytes } from './key.ts';

const CODE_VALID_MS = 10 * 60_000;

export interface SignInLink {
  /** Append it to the grid's URL. The code is in the fragment, which browsers send to no server. */
  readonly path: string;
  readonly expiresAt: number;
}

/** Creates a link that signs one browser in, once. */
export async function createSignInLink(
  store: Pick<AccessLogMethods, 'createSignInCode'>,
  { tenant, name, role, keyId }: Pick<SignInCodeRow, 'tenant' | 'name' | 'role'> & { readonly keyId?: string },
  { random, now }: { readonly random: RandomBytes; readonly now: number },
): Promise<SignInLink> {
  const { code, hash } = makeSignInCode(random, sha256);
  const expiresAt = now + CODE_VALID_MS;
  await store.createSignInCode({ hash, tenant, name, role, expiresAt, issuedBy: keyId ?? null });
  return { path: `/#code=${code}`, expiresAt };
}
