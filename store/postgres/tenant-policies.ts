import { sql } from 'kysely';

import { TENANT_SETTINGS } from '#contract/api/tenant-policy.ts';

import { DEFAULT_POLICY, policyAfter, type TenantMethods, type TenantPolicy } from '../tenant-policy.ts';
import { handOverMethods } from './hand-over.ts';
import { jobLimitMethods } from './job-limits.ts';
import { storageMethods } from './tenant-storage.ts';
import type { Database } from './transaction.ts';

/** The policy fields. Each has its own column in `tenants`, because claims read some of them. The pools are in `pool_bindings`. */
const FIELDS = [...Object.keys(TENANT_SETTINGS).filter((name) => name !== 'pools'), 'notify'] as (keyof TenantPolicy)[];
const columnOf = (field: string) => sql.id(field.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`));
const valueOf = (value: unknown) => (Array.isArray(value) ? sql`nullif(${JSON.stringify(value)}::jsonb, '[]')` : (value ?? sql`default`));

export function tenantMethods(db: Database): TenantMethods {
  return {
    ...handOverMethods(db),
    ...storageMethods(db),
    ...jobLimitMethods(db),
    async setTenantPolicy(tenant, policy, at, changed = FIELDS) {
      const columns = FIELDS.map(columnOf);
      const values = FIELDS.map((field) => valueOf(policy[field]));
      const replaced = ['name', ...FIELDS.filter((field) => changed.includes(field))].map(columnOf);
      await sql`
        insert into tenants (name, created_at, ${sql.join(columns)}) values (${tenant}, ${at}, ${sql.join(values)})
        on conflict (name) do update set ${sql.join(replaced.map((column) => sql`${column} = excluded.${column}`))},
          -- Nothing has kept the measurement of a tenant without a quota current.
          measure_at = case when tenants.storage_bytes is null then 0 else tenants.measure_at end
      `.execute(db);
    },
    async tenantPolicies() {
      const fields = sql.join(FIELDS.map((field) => sql`${columnOf(field)} as ${sql.id(field)}`));
      const { rows } = await sql<{ name: string }>`select name, ${fields} from tenants order by name collate "C"`.execute(db);
      return new Map(rows.map(({ name, ...stored }) => [name, policyAfter(DEFAULT_POLICY, stored)]));
    },
  };
}
