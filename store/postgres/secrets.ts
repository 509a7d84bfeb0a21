import { sql } from 'kysely';

import type { SecretMethods, SecretRow } from '../secrets.ts';
import type { Database } from './transaction.ts';

export function secretMethods(db: Database): SecretMethods {
  return {
    async saveSecret({ tenant, name, owner, shared, ciphertext, updatedAt, updatedBy }, ifAbsent = false) {
      await sql`
        insert into secrets (tenant, name, owner, shared, ciphertext, updated_at, updated_by)
        values (${tenant}, ${name}, ${owner}, ${shared}, ${ciphertext}, ${updatedAt}, ${updatedBy})
        on conflict (tenant, name, owner) do update
          set shared = excluded.shared, ciphertext = excluded.ciphertext, updated_at = excluded.updated_at, updated_by = excluded.updated_by
          where not ${ifAbsent}::boolean
      `.execute(db);
    },
    async listSecrets(tenant) {
      const { rows } = await sql<SecretRow>`
        select tenant, name, owner, shared, ciphertext, updated_at as "updatedAt", updated_by as "updatedBy" from secrets
        ${tenant === null ? sql`` : sql`where tenant = ${tenant}`} order by tenant collate "C", name collate "C", owner collate "C"
      `.execute(db);
      return rows;
    },
    async deleteSecret({ tenant, name, owner }) {
      const query = sql`delete from secrets where tenant = ${tenant} and name = ${name} and owner = ${owner} returning name`;
      return (await query.execute(db)).rows.length > 0;
    },
    async reencryptSecret({ tenant, name, ciphertext: read }, ciphertext) {
      await sql`update secrets set ciphertext = ${ciphertext} where tenant = ${tenant} and name = ${name} and ciphertext = ${read}`.execute(
        db,
      );
    },
  };
}
