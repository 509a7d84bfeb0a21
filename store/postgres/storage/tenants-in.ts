import { type RawBuilder, sql } from 'kysely';

import type { TenantScope } from '../../retention.ts';

/** An array of the scope's tenants that have rows in a table. The table needs an index that starts with `tenant` and has this predicate. */
export function tenantsIn(table: string, { tenant, except = [] }: TenantScope = {}, predicate = sql`true`): RawBuilder<unknown> {
  if (tenant !== undefined) return sql`array[${tenant}::text]`;
  const first = sql`select min(tenant) from ${sql.table(table)} where ${predicate}`;
  return sql`array(
    with recursive named (name) as (${first} union all select (${first} and tenant > name) from named where name is not null)
    select name from named where name <> all(${[...except]}::text[]) and name is not null
  )`;
}
