import type { JobLimitsChange } from '#contract/api/job-limits.ts';
import type { SecretChange } from '#contract/api/secrets.ts';
import type { PolicyChange } from '#contract/api/tenant-policy.ts';
import type { KeyLimits } from '#contract/api/usage.ts';

import type { BodyOf, Query, RouteCalls } from './transport.ts';

/** Keys, enrolment tokens, tenants, secrets and the audit log. */
export function accessRoutes({ call }: RouteCalls) {
  return {
    whoami: () => call('GET /api/whoami'),
    cliSource: () => call('GET /api/cli'),
    createSignInLink: () => call('POST /api/sign-in/links'),
    createLoginCode: (key: string) => call('POST /api/sign-in/codes', { body: { key } }),
    keys: () => call('GET /api/keys'),
    createKey: (body: BodyOf<'POST /api/keys'>) => call('POST /api/keys', { body }),
    keyWork: (id: string) => call('GET /api/keys/:id/work', { params: { id } }),
    revokeKey: (id: string) => call('POST /api/keys/:id/revoke', { params: { id } }),
    keyLimits: (id: string) => call('GET /api/keys/:id/limits', { params: { id } }),
    setKeyLimits: (id: string, limits: KeyLimits) => call('PUT /api/keys/:id/limits', { params: { id }, body: limits }),
    changeKeyLimits: (id: string, body: BodyOf<'PATCH /api/keys/:id/limits'>) =>
      call('PATCH /api/keys/:id/limits', { params: { id }, body }),
    setJobLimits: (id: string, body: JobLimitsChange) => call('PUT /api/keys/:id/job-limits', { params: { id }, body }),
    resources: () => call('GET /api/resources'),
    setResource: (name: string, count: number, create?: boolean) =>
      call('PUT /api/resources/:name', { params: { name }, body: { count, create } }),
    deleteResource: (name: string) => call('DELETE /api/resources/:name', { params: { name } }),
    tokens: () => call('GET /api/tokens'),
    createToken: (body: BodyOf<'POST /api/tokens'>) => call('POST /api/tokens', { body }),
    revokeToken: (id: string) => call('POST /api/tokens/:id/revoke', { params: { id } }),
    tenants: () => call('GET /api/tenants'),
    /** Creates the tenant if it does not exist. */
    setTenant: (name: string, change: PolicyChange) => call('PUT /api/tenants/:name', { params: { name }, body: change }),
    handOver: (name: string, body: BodyOf<'POST /api/tenants/:name/hand-over'>) =>
      call('POST /api/tenants/:name/hand-over', { params: { name }, body }),
    secrets: (tenant?: string) => call('GET /api/secrets', { query: { tenant } }),
    setSecret: (name: string, value: string, tenant?: string, access: Pick<SecretChange, 'owner' | 'shared' | 'create'> = {}) =>
      call('PUT /api/secrets/:name', { params: { name }, body: { value, tenant, ...access } }),
    deleteSecret: (name: string, tenant?: string, owner?: string) =>
      call('DELETE /api/secrets/:name', { params: { name }, query: { tenant, owner } }),
    /** Newest first. */
    events: (query: Query) => call('GET /api/events', { query }),
    /** The audit log as "acts": events with a readable description of who did what. */
    acts: (query: Query) => call('GET /api/events/acts', { query }),
  };
}
