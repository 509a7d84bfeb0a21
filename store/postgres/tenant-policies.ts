import { sql } from 'kysely';

import { TENANT_SETTINGS } from '#contract/api/tenant-policy.ts';

import { nameInUse } from '../rules/edits.ts';
import { DEFAULT_POLICY, policyAfter, type TenantMethods, type TenantPolicy } from '../tenant-policy.ts';
import { bindTenant } from './devices/pools.ts';
import { handOverMethods } from './hand-over.ts';
import { jobLimitMethods } from './job-limits.ts';
import { storageMethods } from './tenant-storage.ts';
import { type Database, inTransaction } from './transaction.ts';

/** The policy fields. Each has its own column in `tenants`, because claims read some of them. The pools are in `pool_bindings`. */
const FIELDS = [...Object.keys(TENANT_SETTINGS).filter((name) => name !== 'pools'), 'notify'] as (keyof TenantPolicy)[];
const columnOf = (field: string) => sql.id(field.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`));
const valueOf = (value: unknown) => (Array.isArray(value) ? sql`nullif(${JSON.stringify(value)}::jsonb, '[]')` : (value ?? sql`default`));
const COLUMNS = sql.join(FIELDS.map((field) => sql`${columnOf(field)} as ${sql.id(field)}`));

export function tenantMethods(db: Database): TenantMethods {
  return {
    ...handOverMethods(db),
    ...storageMethods(db),
    ...jobLimitMethods(db),
    setTenantPolicy: (tenant, { pools, create = false, ...change }, at) =>
      inTransaction(db, async (tx) => {
        if (pools !== undefined) await bindTenant(tx, tenant, pools);
        const { rows } = await sql<TenantPolicy>`
          insert into tenants (name, created_at) values (${tenant}, ${at})
          -- Nothing has kept the measurement of a tenant without a quota current.
          on conflict (name) do update set measure_at = case when tenants.storage_bytes is null then 0 else tenants.measure_at end
            where not ${create}::boolean
          returning ${COLUMNS}
        `.execute(tx);
        if (rows[0] === undefined) throw nameInUse(`tenant ${tenant}`);
        const policy = policyAfter(policyAfter(DEFAULT_POLICY, rows[0]), change);
        tx.send(
          sql`update tenants set ${sql.join(FIELDS.map((field) => sql`${columnOf(field)} = ${valueOf(policy[field])}`))} where name = ${tenant}`,
        );
        return policy;
      }),
    async tenantPolicies() {
      const { rows } = await sql<TenantPolicy & { name: string }>`select name, ${COLUMNS} from tenants order by name collate "C"`.execute(
        db,
      );
      return new Map(rows.map(({ name, ...stored }) => [name, policyAfter(DEFAULT_POLICY, stored)]));
    },
  };
}
