import { sql } from 'kysely';

import type { SecretMethods, SecretRow } from '../secrets.ts';
import { ADVISORY_LOCKS } from './advisory-locks.ts';
import { type Database, inTransaction, type Tx } from './transaction.ts';

async function listSecrets(db: Database | Tx, tenant: string | null): Promise<SecretRow[]> {
  const { rows } = await sql<SecretRow>`
    select tenant, name, owner, shared, ciphertext, updated_at as "updatedAt", updated_by as "updatedBy" from secrets
    ${tenant === null ? sql`` : sql`where tenant = ${tenant}`} order by tenant collate "C", name collate "C", owner collate "C"
  `.execute(db);
  return rows;
}

export function secretMethods(db: Database): SecretMethods {
  return {
    changeSecrets: (tenant, change) =>
      inTransaction(db, async (tx) => {
        tx.send(sql`select pg_advisory_xact_lock(${ADVISORY_LOCKS.secrets}::int, hashtext(${tenant}))`);
        const before = await listSecrets(tx, tenant);
        const after = change(before);
        for (const { name, owner } of before.filter((row) => !after.includes(row)))
          tx.send(sql`delete from secrets where tenant = ${tenant} and name = ${name} and owner = ${owner}`);
        for (const { name, owner, shared, ciphertext, updatedAt, updatedBy } of after.filter((row) => !before.includes(row)))
          tx.send(sql`
            insert into secrets (tenant, name, owner, shared, ciphertext, updated_at, updated_by)
            values (${tenant}, ${name}, ${owner}, ${shared}, ${ciphertext}, ${updatedAt}, ${updatedBy})
          `);
      }),
    listSecrets: (tenant) => listSecrets(db, tenant),
  };
}
