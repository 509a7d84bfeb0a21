import type { SecretSummary } from '#contract/api/secrets.ts';

export interface SecretRow extends Omit<SecretSummary, 'readable'> {
  /** In base64. The key is never in the database. */
  readonly ciphertext: string;
}

/** The encrypted secrets of tenants. */
export interface SecretMethods {
  /** Replaces a secret of the same tenant, name and owner, unless `ifAbsent` is set. */
  saveSecret(secret: SecretRow, ifAbsent?: boolean): Promise<void>;
  /** Sorted by tenant, name and owner. A null `tenant` lists the secrets of all tenants. */
  listSecrets(tenant: string | null): Promise<readonly SecretRow[]>;
  deleteSecret(secret: Pick<SecretRow, 'tenant' | 'name' | 'owner'>): Promise<boolean>;
  /** Replaces the ciphertext, unless the secret has been changed or deleted since it was read. */
  reencryptSecret(read: SecretRow, ciphertext: string): Promise<void>;
}
