import type { SecretSummary } from '#contract/api/secrets.ts';

export interface SecretRow extends Omit<SecretSummary, 'readable'> {
  /** In base64. The key is never in the database. */
  readonly ciphertext: string;
}

/** The encrypted secrets of tenants. */
export interface SecretMethods {
  /** Replaces the tenant's secrets with those that `change` returns, in one transaction. Changes of one tenant take turns. */
  changeSecrets(tenant: string, change: (stored: readonly SecretRow[]) => readonly SecretRow[]): Promise<void>;
  /** Sorted by tenant, name and owner. A null `tenant` lists the secrets of all tenants. */
  listSecrets(tenant: string | null): Promise<readonly SecretRow[]>;
}
