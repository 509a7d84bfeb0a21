import { SIGNING_SECRET } from '#actors/services/secrets/secret-vault.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { tenantOf } from './secret-routes.ts';

/** The deliveries of notices (notifications, as about a job's end), and the secret that signs a tenant's webhooks. */
export function noticeRoutes(serve: Serve, { services: { store, secrets }, host }: GatewayArgs): void {
  serve('GET /api/notices', async ({ query, by, scope }) => {
    const tenant = query.tenant === undefined ? (scope ?? undefined) : tenantOf(by, query.tenant);
    return (await store.listNotices({ ...query, tenant })).map(({ target: { to }, ...row }) => {
      return { ...row, to, state: row.nextAt !== null ? 'pending' : row.error === null ? 'delivered' : 'failed' };
    });
  });

  for (const method of ['GET', 'POST'] as const) {
    serve(`${method} /api/notices/secret`, async ({ by, query }) => {
      const tenant = tenantOf(by, query.tenant);
      if (!(await store.tenantPolicies()).has(tenant)) throw new GridError('NOT_FOUND', `there is no tenant ${tenant}`, { path: 'tenant' });
      if (method === 'POST') await secrets.discardGenerated(tenant, SIGNING_SECRET);
      return { tenant, secret: `whsec_${(await secrets.generated(tenant, SIGNING_SECRET, host.clock.wall())).toString('base64')}` };
    });
  }
}
