import { nameInUse } from '#store/rules/edits.ts';
import { DEFAULT_POLICY, policyAfter, type TenantMethods } from '#store/tenant-policy.ts';
import { handOverMethods } from './hand-over.ts';
import { jobLimitMethods } from './job-limits.ts';
import { bindTenant } from './pools.ts';
import type { Tables } from './tables.ts';
import { storageMethods } from './tenant-storage.ts';
import type { Connection } from './transaction.ts';

export function tenantMethods(connection: Connection, tables: Tables): TenantMethods {
  // Every tenant of an API key is included.
  const names = () => new Set([...tables.tenantPolicies.keys(), ...Array.from(tables.apiKeys.values(), ({ tenant }) => tenant)]);
  return {
    ...storageMethods(connection, tables),
    ...handOverMethods(connection, tables),
    ...jobLimitMethods(connection, tables),
    setTenantPolicy: (tenant, { pools, create, ...change }) =>
      connection.transaction('setTenantPolicy', async (tx) => {
        if (pools !== undefined) await bindTenant(tx, tables, tenant, pools);
        await tx.statement();
        await tx.lock('tenant', [tenant], 'update');
        if (create && names().has(tenant)) throw nameInUse(`tenant ${tenant}`);
        const policy = policyAfter(tables.tenantPolicies.get(tenant) ?? DEFAULT_POLICY, change);
        tx.put(tables.tenantPolicies, tenant, policy);
        return policy;
      }),
    tenantPolicies: () =>
      connection.read('tenantPolicies', () => {
        return new Map([...names()].sort().map((name) => [name, { ...(tables.tenantPolicies.get(name) ?? DEFAULT_POLICY) }]));
      }),
  };
}
