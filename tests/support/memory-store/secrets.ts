import type { SecretMethods, SecretRow } from '#store/secrets.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

const keyOf = ({ tenant, name, owner }: Pick<SecretRow, 'tenant' | 'name' | 'owner'>): string => `${tenant}\0${name}\0${owner}`;

export function secretMethods(connection: Connection, { tenantSecrets: secrets }: Tables): SecretMethods {
  const list = (tenant: string | null): SecretRow[] =>
    [...secrets].sort(([a], [b]) => (a < b ? -1 : 1)).flatMap(([, row]) => (tenant === null || row.tenant === tenant ? [{ ...row }] : []));
  return {
    changeSecrets: (tenant, change) =>
      connection.transaction('changeSecrets', async (tx) => {
        await tx.statement();
        await tx.lock('secrets', [tenant], 'update');
        const before = list(tenant);
        const after = change(before);
        for (const row of before) tx.remove(secrets, keyOf(row));
        for (const row of after) tx.put(secrets, keyOf({ ...row, tenant }), { ...row, tenant });
      }),
    listSecrets: (tenant) => connection.read('listSecrets', () => list(tenant)),
  };
}
