import { existsSync } from 'node:fs';
import path from 'node:path';

import { type SecretKeys, SecretVault, type VaultStore, WRONG_KEY_FIX } from '#actors/services/secrets/secret-vault.ts';
import { GridError } from '#runtime/errors.ts';
import { deriveKey } from '#runtime/identity/encryption.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';

/**
 * The keys that encrypt secrets: those of CORPGRID_SECRETS_KEY, and then the file keys/secrets.key, which is created with the first secret
 * if the variable is not set. Unlike the grid's key they never enter the database or an export.
 */

const MIN_KEY_LENGTH = 32;
const PURPOSE = 'corpgrid secrets';

export interface SecretsOptions {
  readonly dataFolder: string;
  /** The value of CORPGRID_SECRETS_KEY. */
  readonly given: string | undefined;
  readonly store: VaultStore;
  readonly hasPeers: () => Promise<boolean>;
  readonly log: Pick<Log, 'warn'>;
}

/** @throws GridError BAD_CONFIGURATION */
export function parseSecretKeys(text = ''): Uint8Array[] {
  const keys = text.trim() === '' ? [] : text.split(',').map((key) => key.trim());
  if (keys.every(({ length }) => length >= MIN_KEY_LENGTH)) return keys.map((key) => deriveKey(key, PURPOSE));
  throw new GridError('BAD_CONFIGURATION', `a key for secrets needs at least ${MIN_KEY_LENGTH} random characters`, {
    path: 'CORPGRID_SECRETS_KEY',
    fix: 'make one with `openssl rand -base64 32`, and separate several by commas',
  });
}

function secretKeysOf({ dataFolder, given, hasPeers }: SecretsOptions): SecretKeys {
  const folder = path.join(dataFolder, 'keys');
  const configured = parseSecretKeys(given);
  let ofFile: Uint8Array | undefined;
  // The file has the form and the permission checks of the other key files. An Ed25519 signature is deterministic, and this one is never shown.
  const load = (): Uint8Array => (ofFile ??= deriveKey(loadOrCreateKey(folder, 'secrets').sign(Buffer.from(PURPOSE)), PURPOSE));
  return {
    list: () => (ofFile !== undefined || existsSync(path.join(folder, 'secrets.key')) ? [...configured, load()] : configured),
    async create() {
      if (!(await hasPeers())) return load();
      throw new GridError('CONFLICT', 'this grid has several coordinators, and this one has no key for secrets', {
        fix: 'give every coordinator the same CORPGRID_SECRETS_KEY, such as the output of `openssl rand -base64 32`',
      });
    },
  };
}

/** Also encrypts stored secrets again if the first key has changed. @throws GridError BAD_CONFIGURATION, INSECURE_KEY */
export async function openSecrets(options: SecretsOptions): Promise<SecretVault> {
  const vault = new SecretVault(options.store, secretKeysOf(options));
  const { reencrypted, unreadable } = await vault.rotate();
  if (reencrypted > 0)
    options.log.warn({ secrets: reencrypted }, 'secrets were encrypted again with the first key of CORPGRID_SECRETS_KEY');
  if (unreadable > 0) options.log.warn({ secrets: unreadable }, `secrets cannot be decrypted: ${WRONG_KEY_FIX}`);
  return vault;
}
