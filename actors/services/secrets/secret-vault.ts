import { randomBytes } from 'node:crypto';

import { type Person, personName } from '#contract/api/person.ts';
import type { SecretSummary } from '#contract/api/secrets.ts';
import { GridError } from '#runtime/errors.ts';
import { decrypt, encrypt } from '#runtime/identity/encryption.ts';
import type { SecretMethods, SecretRow } from '#store/secrets.ts';
import type { TenantMethods } from '#store/tenant-policy.ts';

export const MAX_TENANT_SECRETS = 256;

/** The names of generated keys have this prefix, which no user can give or see. */
const GENERATED = 'notices:';
export const SIGNING_SECRET = 'notices:signing';

export const WRONG_KEY_FIX =
  'give every coordinator the same CORPGRID_SECRETS_KEY or the same keys/secrets.key; if the key is lost, set the secrets again';

export interface SecretKeys {
  /** The first one encrypts, and each may decrypt. */
  list(): readonly Uint8Array[];
  /** Makes the first key. @throws GridError */
  create(): Promise<Uint8Array>;
}

export type VaultStore = SecretMethods & Pick<TenantMethods, 'tenantPolicies'>;

/** Encrypts and decrypts the secrets in the store. A ciphertext is bound to its tenant and name, so it cannot be moved to another row. */
export class SecretVault {
  readonly #store: VaultStore;
  readonly #keys: SecretKeys;

  constructor(store: VaultStore, keys: SecretKeys) {
    this.#store = store;
    this.#keys = keys;
  }

  /**
   * Replaces the secret of this name and owner. `accessOf` may refuse that, or choose another owner, whose secret is then replaced too.
   *
   * @throws GridError CONFLICT if the tenant has too many secrets
   */
  async set(
    given: Omit<SecretRow, 'ciphertext' | 'shared'>,
    value: string,
    accessOf: (stored: readonly SecretRow[]) => { readonly owner?: string | undefined; readonly shared: boolean },
  ): Promise<SecretSummary> {
    const ciphertext = ciphertextOf(given, value, this.#keys.list()[0] ?? (await this.#keys.create()));
    let secret = { ...given, shared: false };
    await this.#store.changeSecrets(given.tenant, (stored) => {
      const { owner = given.owner, shared } = accessOf(stored);
      secret = { ...given, owner, shared };
      const others = stored.filter((row) => row.name !== given.name || (row.owner !== given.owner && row.owner !== owner));
      if (others.filter(isOfUser).length < MAX_TENANT_SECRETS) return [...others, { ...secret, ciphertext }];
      const fix = 'delete one with `corpgrid secrets delete`';
      throw new GridError('CONFLICT', `a tenant may have at most ${MAX_TENANT_SECRETS} secrets`, { fix });
    });
    return { ...secret, readable: true };
  }

  async list(tenant: string | null): Promise<SecretSummary[]> {
    const keys = this.#keys.list();
    return (await this.#ofUsers(tenant)).map((row) => {
      const { ciphertext: _ciphertext, ...summary } = row;
      return { ...summary, readable: valueOf(row, keys) !== null };
    });
  }

  /** The secrets that a person's jobs may use. Private ones come first, so that no colleague can override them by sharing one. */
  async usableBy({ tenant, name }: Person): Promise<SecretRow[]> {
    const [rows, policies] = await Promise.all([this.#ofUsers(tenant), this.#store.tenantPolicies()]);
    const own = rows.filter((row) => !row.shared && row.owner === personName(name));
    return [...new Set([...own, ...rows.filter((row) => row.shared), ...(policies.get(tenant)?.shareWork === true ? rows : [])])];
  }

  /** @throws GridError NOT_FOUND if the person may use no secret of one of these names; CONFLICT if it cannot be decrypted */
  async read(user: Person, names: readonly string[]): Promise<[name: string, value: string][]> {
    const rows = await this.usableBy(user);
    const keys = this.#keys.list();
    return names.map((name, n) => {
      const path = `secrets[${n}]`;
      const row = rows.find((each) => each.name === name);
      if (row === undefined) {
        throw new GridError('NOT_FOUND', `${personName(user.name)} has no secret ${name}, and the tenant ${user.tenant} shares none`, {
          path,
          fix: `set your own with \`corpgrid secrets set ${name}\`, or ask a colleague to set theirs with --shared`,
        });
      }
      const value = valueOf(row, keys);
      if (value !== null) return [name, value];
      throw new GridError('CONFLICT', `the secret ${name} was encrypted with a key that this coordinator does not have`, {
        path,
        fix: WRONG_KEY_FIX,
      });
    });
  }

  /** A random key of the tenant, which is made at its first use. @throws GridError CONFLICT if it cannot be encrypted or decrypted */
  async generated(tenant: string, name: `notices:${string}`, updatedAt: number): Promise<Buffer> {
    const row = (await this.#store.listSecrets(tenant)).find((each) => each.name === name);
    if (row === undefined) {
      const key = this.#keys.list()[0] ?? (await this.#keys.create());
      const ciphertext = ciphertextOf({ tenant, name }, randomBytes(32).toString('base64'), key);
      const made = { tenant, name, owner: '', shared: true, ciphertext, updatedAt, updatedBy: 'the grid' };
      // Another request may be first.
      await this.#store.changeSecrets(tenant, (stored) => (stored.some((each) => each.name === name) ? stored : [...stored, made]));
      return this.generated(tenant, name, updatedAt);
    }
    const value = valueOf(row, this.#keys.list());
    if (value !== null) return Buffer.from(value, 'base64');
    throw new GridError('CONFLICT', 'the keys of the tenant’s webhooks were encrypted with a key that this coordinator does not have', {
      fix: 'give every coordinator the same CORPGRID_SECRETS_KEY; if it is lost, run `corpgrid notices secret --rotate` and name the webhooks again',
    });
  }

  /** Deletes a generated secret. Also deletes the tenant's generated keys that cannot be decrypted. */
  async discardGenerated(tenant: string, name: string): Promise<void> {
    const isLost = (row: SecretRow): boolean => !isOfUser(row) && valueOf(row, this.#keys.list()) === null;
    await this.#store.changeSecrets(tenant, (stored) => stored.filter((row) => row.name !== name && !isLost(row)));
  }

  async #ofUsers(tenant: string | null): Promise<SecretRow[]> {
    return (await this.#store.listSecrets(tenant)).filter(isOfUser);
  }

  /** Encrypts with the first key what only a later key decrypts. Returns the number of those secrets, and of those that no key decrypts. */
  async rotate(): Promise<{ readonly reencrypted: number; readonly unreadable: number }> {
    const keys = this.#keys.list();
    const [first] = keys;
    const counts = { reencrypted: 0, unreadable: 0 };
    for (const row of await this.#store.listSecrets(null)) {
      const value = valueOf(row, keys);
      if (value === null || first === undefined) counts.unreadable += 1;
      else if (valueOf(row, [first]) === null) {
        const ciphertext = ciphertextOf(row, value, first);
        // A secret that was set or deleted meanwhile stays so.
        await this.#store.changeSecrets(row.tenant, (stored) =>
          stored.map((each) => (each.ciphertext === row.ciphertext ? { ...each, ciphertext } : each)),
        );
        counts.reencrypted += 1;
      }
    }
    return counts;
  }
}

type Named = Pick<SecretRow, 'tenant' | 'name'>;

const isOfUser = ({ name }: Named): boolean => !name.startsWith(GENERATED);

function contextOf({ tenant, name }: Named): string {
  return JSON.stringify([tenant, name]);
}

function ciphertextOf(secret: Named, value: string, key: Uint8Array): string {
  return encrypt(key, value, contextOf(secret)).toString('base64');
}

function valueOf(row: SecretRow, keys: readonly Uint8Array[]): string | null {
  const bytes = Buffer.from(row.ciphertext, 'base64');
  return keys.reduce<string | null>((value, key) => value ?? decrypt(key, bytes, contextOf(row)), null);
}
