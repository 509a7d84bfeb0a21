import { DEFAULT_POLICY, policyAfter, type TenantMethods } from '#store/tenant-policy.ts';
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
    setTenantPolicy: (tenant, policy, _at, changed) =>
      connection.transaction('setTenantPolicy', async (tx) => {
        await tx.statement();
        await tx.lock('tenant', [tenant], 'update');
        const stored = tables.tenantPolicies.get(tenant) ?? policy;
        const change = changed && Object.fromEntries(changed.map((field) => [field, Reflect.get(policy, field) ?? null]));
        tx.put(tables.tenantPolicies, tenant, change ? policyAfter(stored, change) : { ...policy });
      }),
    tenantPolicies: () =>
      connection.read('tenantPolicies', () => {
        // Every tenant of an API key is included.
        const names = new Set([...tables.tenantPolicies.keys(), ...Array.from(tables.apiKeys.values(), ({ tenant }) => tenant)]);
        return new Map([...names].sort().map((name) => [name, { ...(tables.tenantPolicies.get(name) ?? DEFAULT_POLICY) }]));
      }),
  };
}
