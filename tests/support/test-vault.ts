import { SecretVault } from '#actors/services/secrets/secret-vault.ts';
import type { SecretMethods } from '#store/secrets.ts';

/** A vault with one fixed key. */
export function testVault(store: SecretMethods): SecretVault {
  const key = new Uint8Array(32);
  return new SecretVault(store, { list: () => [key], create: async () => key });
}
