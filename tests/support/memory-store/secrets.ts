import type { SecretMethods, SecretRow } from '#store/secrets.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

const keyOf = ({ tenant, name, owner }: Pick<SecretRow, 'tenant' | 'name' | 'owner'>): string => `${tenant}\0${name}\0${owner}`;

export function secretMethods(connection: Connection, { tenantSecrets: secrets }: Tables): SecretMethods {
  return {
    saveSecret: (secret, ifAbsent = false) =>
      connection.transaction('saveSecret', async (tx) => {
        await tx.statement();
        const key = keyOf(secret);
        await tx.lock('secret', [key], 'update');
        if (!ifAbsent || !secrets.has(key)) tx.put(secrets, key, { ...secret });
      }),
    listSecrets: (tenant) =>
      connection.read('listSecrets', () =>
        [...secrets]
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .flatMap(([, row]) => (tenant === null || row.tenant === tenant ? [{ ...row }] : [])),
      ),
    deleteSecret: (secret) =>
      connection.transaction('deleteSecret', async (tx) => {
        await tx.statement();
        const exists = secrets.has(keyOf(secret));
        if (exists) tx.remove(secrets, keyOf(secret));
        return exists;
      }),
    reencryptSecret: (read, ciphertext) =>
      connection.transaction('reencryptSecret', async (tx) => {
        await tx.statement();
        const key = keyOf(read);
        if (secrets.get(key)?.ciphertext === read.ciphertext) tx.put(secrets, key, { ...read, ciphertext });
      }),
  };
}
