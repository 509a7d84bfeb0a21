import { z } from 'zod';

import { NoticeSummary } from '../api/notices.ts';
import { JobId } from '../primitives.ts';
import { OfTenant, PageSize } from './parameters.ts';
import { json, type Routes, SUBMITTERS, VIEWERS } from './route.ts';

const NoticeQuery = z.strictObject({ ...OfTenant.shape, job: JobId.optional(), limit: PageSize });

export const NOTICE_ROUTES = {
  'GET /api/notices': {
    id: 'listNotices',
    summary: 'List notices and their deliveries, newest first',
    roles: VIEWERS,
    query: NoticeQuery,
    response: NoticeSummary.array(),
  },
  'GET /api/notices/secret': {
    id: 'getNoticeSecret',
    summary: 'Get the secret that signs the webhooks of a tenant',
    roles: SUBMITTERS,
    query: OfTenant,
    response: json<{ tenant: string; secret: string }>(),
  },
  'POST /api/notices/secret': {
    id: 'rotateNoticeSecret',
    summary: 'Replace the secret that signs the webhooks of a tenant',
    roles: SUBMITTERS,
    query: OfTenant,
    response: json<{ tenant: string; secret: string }>(),
    takesIdempotencyKey: true,
    audit: ['access', 'replace/replaced the secret that signs webhooks'],
  },
} satisfies Routes;
