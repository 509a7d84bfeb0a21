import type { CliSource, GridPins } from '#contract/agent/join-line.ts';
import type { AuditEvent, Identity, KeySummary, TokenSummary } from '#contract/api/access.ts';
import type { AuditActsPage } from '#contract/api/audit-acts.ts';
import type { SecretSummary } from '#contract/api/secrets.ts';
import type { PolicyChange, TenantSummary } from '#contract/api/tenant-policy.ts';
import type { KeyLimits } from '#contract/api/usage.ts';

import { type Query, type Verbs, withQuery } from './transport.ts';

export interface NewKey {
  readonly name: string;
  readonly tenant: string | undefined;
  readonly role: string;
  readonly ttlSeconds?: number | undefined;
  readonly models?: readonly string[] | undefined;
}

export interface NewToken extends Pick<TokenSummary, 'name'> {
  readonly uses: number;
  readonly ttlSeconds: number;
  readonly owner?: string | undefined;
  readonly temporary?: string | undefined;
  readonly trusted?: boolean;
  readonly pools?: readonly string[] | undefined;
}

export interface CreatedToken extends Partial<GridPins> {
  readonly token: string;
  readonly gridKey: string;
  readonly expiresAt: number;
  /** It expires earlier than requested, with the `login --sso` that created it. */
  readonly shortened?: true;
}

const key = (id: string): string => `/api/keys/${encodeURIComponent(id)}`;
const secret = (name: string): string => `/api/secrets/${encodeURIComponent(name)}`;

/** Keys, enrolment tokens, tenants, secrets and the audit log. */
export function accessRoutes({ get, post, put, remove }: Verbs) {
  return {
    whoami: () => get<Identity>('/api/whoami'),
    cliSource: () => get<CliSource>('/api/cli'),
    createSignInLink: () => post<{ path: string; expiresAt: number }>('/api/sign-in/links'),
    keys: () => get<KeySummary[]>('/api/keys'),
    createKey: (wanted: NewKey) => post<KeySummary & { key: string }>('/api/keys', wanted),
    revokeKey: (id: string) => post<unknown>(`${key(id)}/revoke`, {}),
    keyLimits: (id: string) => get<KeyLimits>(`${key(id)}/limits`),
    setKeyLimits: (id: string, limits: KeyLimits) => put<KeyLimits>(`${key(id)}/limits`, limits),
    tokens: () => get<TokenSummary[]>('/api/tokens'),
    createToken: (wanted: NewToken) => post<CreatedToken>('/api/tokens', wanted),
    revokeToken: (id: string) => post<unknown>(`/api/tokens/${encodeURIComponent(id)}/revoke`, {}),
    tenants: () => get<TenantSummary[]>('/api/tenants'),
    /** Creates the tenant if it does not exist. */
    setTenant: (name: string, change: PolicyChange) => put<TenantSummary>(`/api/tenants/${encodeURIComponent(name)}`, change),
    secrets: (tenant?: string) => get<SecretSummary[]>('/api/secrets', { tenant }),
    setSecret: (name: string, value: string, tenant?: string) => put<SecretSummary>(secret(name), { value, tenant }),
    deleteSecret: (name: string, tenant?: string) => remove<Pick<SecretSummary, 'tenant' | 'name'>>(withQuery(secret(name), { tenant })),
    /** Newest first. */
    events: (query: Query) => get<AuditEvent[]>('/api/events', query),
    /** The same in words. */
    acts: (query: Query) => get<AuditActsPage>('/api/events/acts', query),
  };
}
