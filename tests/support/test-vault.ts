import { SecretVault, type VaultStore } from '#actors/services/secrets/secret-vault.ts';

/** A vault with one fixed key. */
export function testVault(store: VaultStore): SecretVault {
  const key = new Uint8Array(32);
  return new SecretVault(store, { list: () => [key], create: async () => key });
}
