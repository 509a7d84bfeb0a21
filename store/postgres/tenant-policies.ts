import { sql } from 'kysely';

import type { TenantPolicy, TenantMethods } from '../tenant-policy.ts';
import type { Database } from './transaction.ts';

interface PolicyRecord {
  name: string;
  weight: number;
  max_running: number | null;
  max_gpus: number | null;
  allow_hosts: string[] | null;
}

export function tenantMethods(db: Database): TenantMethods {
  return {
    async setTenantPolicy(tenant, { weight, maxRunning, maxGpus, allowHosts }, at) {
      const hosts = allowHosts === undefined ? null : JSON.stringify(allowHosts);
      await sql`
        insert into tenants (name, created_at, weight, max_running, max_gpus, allow_hosts)
        values (${tenant}, ${at}, ${weight}, ${maxRunning}, ${maxGpus}, ${hosts}::jsonb)
        on conflict (name) do update set weight = excluded.weight, max_running = excluded.max_running, max_gpus = excluded.max_gpus,
          allow_hosts = excluded.allow_hosts
      `.execute(db);
    },
    async tenantPolicies() {
      const { rows } =
        await sql<PolicyRecord>`select name, weight, max_running, max_gpus, allow_hosts from tenants order by name collate "C"`.execute(db);
      return new Map(
        rows.map(({ name, weight, max_running: maxRunning, max_gpus: maxGpus, allow_hosts: allowHosts }): [string, TenantPolicy] => [
          name,
          { weight, maxRunning, maxGpus, ...(allowHosts && { allowHosts }) },
        ]),
      );
    },
  };
}
