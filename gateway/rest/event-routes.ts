import type { AuditLog } from '../access/audit-log.ts';
import { readActs } from '../access/read-acts.ts';
import type { GatewayArgs } from '../context.ts';
import { reportScope } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';

/** The audit log, newest first. A key that is no admin's or auditor's reads its own tenant's entries. */
export function eventRoutes(serve: Serve, { services }: GatewayArgs, audit: AuditLog): void {
  serve('GET /api/events', async ({ query: { tenant, key, failed, ...query }, by }) => {
    await audit.flush();
    return services.store.auditEvents({ ...query, tenant: reportScope(by) ?? tenant, keyId: key, failed: failed === 'true' });
  });

  serve('GET /api/events/acts', async ({ query: { tenant, key, failed, steps, ...query }, by }) => {
    const reader = reportScope(by);
    await audit.flush();
    return readActs(
      services.store,
      { ...query, tenant: reader ?? tenant, keyId: key, failed: failed === 'true', steps: steps === 'true' },
      reader,
    );
  });
}
