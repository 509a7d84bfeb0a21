import { DEFAULT_POLICY, type TenantMethods } from '#store/tenant-policy.ts';
import { handOverMethods } from './hand-over.ts';
import { jobLimitMethods } from './job-limits.ts';
import type { Tables } from './tables.ts';
import { storageMethods } from './tenant-storage.ts';
import type { Connection } from './transaction.ts';

export function tenantMethods(connection: Connection, tables: Tables): TenantMethods {
  return {
    ...storageMethods(connection, tables),
    ...handOverMethods(connection, tables),
    ...jobLimitMethods(connection, tables),
    setTenantPolicy: (tenant, policy) =>
      connection.transaction('setTenantPolicy', async (tx) => {
        await tx.statement();
        await tx.lock('tenant', [tenant], 'update');
        tx.put(tables.tenantPolicies, tenant, { ...policy });
      }),
    tenantPolicies: () =>
      connection.read('tenantPolicies', () => {
        // Every tenant of an API key is included.
        const names = new Set([...tables.tenantPolicies.keys(), ...Array.from(tables.apiKeys.values(), ({ tenant }) => tenant)]);
        return new Map([...names].sort().map((name) => [name, { ...(tables.tenantPolicies.get(name) ?? DEFAULT_POLICY) }]));
      }),
  };
}
