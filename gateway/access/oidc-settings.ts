import { Role, ROLES } from '#contract/api/access.ts';
import { TenantName } from '#contract/api/tenant-policy.ts';
import { GridError } from '#runtime/errors.ts';
import { isLoopback } from '#runtime/listen-url.ts';

/** Users whose claim has this value get this role in this tenant. `*` matches every user of the provider. */
export interface RoleRule {
  readonly value: string;
  readonly role: Role;
  readonly tenant: string;
}

export const AUTH_METHODS = ['client_secret_post', 'client_secret_basic'] as const;
export type AuthMethod = (typeof AUTH_METHODS)[number];

export interface OidcSettings {
  readonly issuer: URL;
  readonly clientId: string;
  /** Undefined: a public client. */
  readonly clientSecret: string | undefined;
  /** How the secret is sent. Undefined: as the provider accepts it. */
  readonly authMethod: AuthMethod | undefined;
  /** The `/sign-in` page of the web UI, as registered with the provider. */
  readonly redirectUrl: string;
  readonly scope: string;
  /** The claim that `rules` are matched against. */
  readonly claim: string;
  readonly rules: readonly RoleRule[];
  /** How long a key from `login --sso` is valid. */
  readonly keySeconds: number;
}

type Environment = Readonly<Record<string, string | undefined>>;

const RULES_FIX = `give rules such as grid-admins=admin,physics=submitter:physics; the roles are ${ROLES.join(', ')}`;

function invalid(variable: string, message: string, fix: string): GridError {
  return new GridError('BAD_CONFIGURATION', message, { path: variable, fix });
}

/** Undefined when no provider is configured. @throws GridError BAD_CONFIGURATION */
export function oidcSettingsOf(env: Environment): OidcSettings | undefined {
  if (!Object.entries(env).some(([name, value]) => name.startsWith('CORPGRID_OIDC_') && value)) return undefined;
  const required = (variable: string): string => {
    const value = env[variable]?.trim();
    if (value) return value;
    throw invalid(variable, 'sign-in through OpenID Connect needs this variable', 'docs/operate/users.md lists the variables');
  };
  const secureUrl = (variable: string): URL => {
    const url = URL.parse(required(variable));
    if (url?.protocol === 'https:' || (url?.protocol === 'http:' && isLoopback(url.href))) return url;
    throw invalid(variable, 'this is not an https URL', 'give an https:// URL; http:// is accepted for this machine only');
  };
  const issuer = secureUrl('CORPGRID_OIDC_ISSUER');
  const clientId = required('CORPGRID_OIDC_CLIENT_ID');
  const redirect = secureUrl('CORPGRID_OIDC_REDIRECT_URL');
  const redirectUrl = `${redirect.origin}/sign-in`;
  if (redirect.href !== redirectUrl)
    throw invalid('CORPGRID_OIDC_REDIRECT_URL', 'this is not the sign-in page of the web UI', `give ${redirectUrl}`);
  return {
    issuer,
    clientId,
    clientSecret: env['CORPGRID_OIDC_CLIENT_SECRET'] || undefined,
    authMethod: parseAuthMethod(env['CORPGRID_OIDC_AUTH_METHOD']),
    redirectUrl,
    scope: [...new Set(['openid', ...(env['CORPGRID_OIDC_SCOPES'] || 'email profile').trim().split(/[\s,]+/)])].join(' '),
    claim: env['CORPGRID_OIDC_CLAIM'] || 'groups',
    rules: required('CORPGRID_OIDC_ROLES').split(',').map(parseRule),
    keySeconds: parseKeyHours(env['CORPGRID_OIDC_KEY_HOURS'] || '168') * 3_600,
  };
}

function parseAuthMethod(text: string | undefined): AuthMethod | undefined {
  const method = AUTH_METHODS.find((each) => each === text);
  if (!text || method !== undefined) return method;
  throw invalid('CORPGRID_OIDC_AUTH_METHOD', `${JSON.stringify(text)} is not a known method`, `give ${AUTH_METHODS.join(' or ')}`);
}

function parseKeyHours(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= 8_760) return Number(text);
  throw invalid('CORPGRID_OIDC_KEY_HOURS', `${JSON.stringify(text)} is not a number of hours`, 'give a whole number from 1 to 8760');
}

function parseRule(text: string): RoleRule {
  const [, value, roleName, tenantName = 'default'] = /^(.+)=([a-z]+)(?::(.+))?$/.exec(text.trim()) ?? [];
  const role = Role.safeParse(roleName);
  const tenant = TenantName.safeParse(tenantName);
  if (value !== undefined && role.success && tenant.success) return { value, role: role.data, tenant: tenant.data };
  throw invalid('CORPGRID_OIDC_ROLES', `${JSON.stringify(text)} is not of the form VALUE=ROLE or VALUE=ROLE:TENANT`, RULES_FIX);
}

/** The role and tenant of the first rule that matches one of a user's claim values. */
export function grantFor(rules: readonly RoleRule[], values: readonly string[]): Pick<RoleRule, 'role' | 'tenant'> | undefined {
  const rule = rules.find(({ value }) => value === '*' || values.includes(value));
  return rule && { role: rule.role, tenant: rule.tenant };
}
