import { SIGNING_SECRET } from '#actors/services/secrets/secret-vault.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { mayRead } from '#contract/api/owner-check.ts';
import { GridError } from '#runtime/errors.ts';
import type { NoticeRow } from '#store/notices.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';
import { tenantOf } from './secret-routes.ts';

type Subject = Pick<NoticeRow, 'job' | 'name'>;

/** The deliveries of notices (notifications, as about a job's end), and the secret that signs a tenant's webhooks. */
export function noticeRoutes(serve: Serve, { services: { store, secrets }, host }: GatewayArgs): void {
  /** Reasons and warnings quote the commands and the output of a job or schedule. */
  async function readableTest(by: Principal, rows: readonly Subject[]): Promise<(notice: Subject) => boolean> {
    if (by.role !== 'submitter') return () => true;
    const ids = rows.flatMap(({ job }) => job ?? []);
    const jobs = await store.listJobs({ tenant: by.tenant, ids, limit: rows.length }, host.clock.wall());
    const jobOwners = new Map(jobs.map(({ id, submittedBy }) => [id, submittedBy]));
    const scheduleOwners = new Map((await store.listSchedules({ tenant: by.tenant })).map(({ name, key }) => [name, key.name]));
    return ({ job, name }) => mayRead(by, (job === null ? scheduleOwners.get(name) : jobOwners.get(job)) ?? '');
  }

  serve('GET /api/notices', async ({ query, by, scope }) => {
    const tenant = query.tenant === undefined ? (scope ?? undefined) : tenantOf(by, query.tenant);
    const rows = await store.listNotices({ ...query, tenant });
    const isReadable = await readableTest(by, rows);
    return rows.map(({ target: { to }, ...row }) => {
      const about = isReadable(row) ? row : { ...row, reason: null, warning: null };
      return { ...about, to, state: row.nextAt !== null ? 'pending' : row.error === null ? 'delivered' : 'failed' };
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
