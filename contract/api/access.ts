import { z } from 'zod';
import type { JobLimits } from './job-limits.ts';

import type { JobSummary } from './live.ts';

/** docs/operate/users.md says what each role may do; the declaration of each route decides it. */
export const ROLES = ['admin', 'submitter', 'inference', 'viewer', 'auditor', 'autoscaler'] as const;
export const Role = z.enum(ROLES);
export type Role = z.infer<typeof Role>;

/** A model's name, or the beginning of names followed by `*`. */
export const ModelPattern = z
  .string()
  .max(120)
  .regex(/^[^*\p{C}]+\*?$/u, 'the name of a model, or the beginning of names followed by *');

/** An API key without its secret. Times are milliseconds since 1970. */
export interface KeySummary extends JobLimits {
  readonly id: string;
  readonly tenant: string;
  readonly name: string;
  readonly role: Role;
  readonly createdAt: number;
  readonly revokedAt: number | null;
  /** Absent: the key does not expire. */
  readonly expiresAt?: number;
  /** The models that the key may use. Absent: all. */
  readonly models?: readonly string[];
  /** The pool of a key with the role `autoscaler`. */
  readonly pool?: string;
  /** The key was made by a sign-in. Signing out revokes it. */
  readonly session?: true;
  /** That sign-in was `corpgrid login --sso`, and not one to the web UI. */
  readonly cli?: true;
  /** The key that asked for this session's sign-in link, or the `login --sso` that created this key. Revoking it revokes this one. */
  readonly issuedBy?: string;
}

/** A valid enrolment token without its secret. Times are milliseconds since 1970. */
export interface TokenSummary {
  readonly id: string;
  readonly name: string;
  readonly usesLeft: number;
  /** The id of the key that created it. Tokens that version 0.2.0 stored lack it. */
  readonly issuedBy?: string;
  readonly createdAt: number;
  readonly expiresAt: number;
  /** The principal of the devices that enrol with this token. */
  readonly principal: string;
  readonly trusted: boolean;
  /** The pools of the devices that enrol with this token; absent if there are none. */
  readonly pools?: readonly string[];
}

/** The response of `GET /api/whoami`. */
export interface Identity extends Pick<KeySummary, 'name' | 'tenant' | 'role' | 'models' | 'expiresAt' | 'session' | 'cli'> {
  readonly keyId: string;
  /** The submitters of the key's tenant may read and change each other's work. */
  readonly sharesWork?: true | undefined;
  /** The grid's public key. */
  readonly gridKey: string;
  /** The pin that clients need; absent unless the grid's certificate is self-signed. */
  readonly pin?: string;
  /** The routes that the key's role may use, as in `POST /api/jobs/:id/cancel`. */
  readonly actions: readonly string[];
}

/** Whether a key with these scopes may use the model of this name. */
export function isInScope(models: readonly string[] | undefined, name: string): boolean {
  return models?.some((pattern) => (pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern)) ?? true;
}

/** One entry of the audit log. */
export interface AuditEvent {
  /** Grows with each entry; `before` pages by it. */
  readonly id: number;
  /** Milliseconds since 1970. */
  readonly at: number;
  /** The tenant that may read the entry. Null: it concerns the whole grid, and only admins read it. */
  readonly tenant: string | null;
  /** The id of the key that was used; null for a request that takes no key. */
  readonly keyId: string | null;
  /** The name of that key, or of the user who signed in. */
  readonly actor: string | null;
  readonly role: Role | null;
  /** The route, as in `POST /api/jobs/:id/cancel`, `socket` and the event, or what the grid did by itself. */
  readonly action: string;
  /** The id or name of what was changed or created. */
  readonly target: string | null;
  /** The HTTP status, or its equivalent for a socket event. */
  readonly status: number;
  /** The peer's IP address. Behind a proxy it is the proxy's. */
  readonly address: string | null;
  readonly requestId: string;
  /** Selected settings of a successful request. Never a secret, a prompt or a job's command. */
  readonly details: Readonly<Record<string, unknown>>;
}

/** The ways to sign in besides an API key. */
export interface SignInMethods {
  /** Null without an OpenID provider. `provider` is its host, and `origin` that of the web UI as the provider knows it. */
  readonly oidc: { readonly provider: string; readonly origin: string } | null;
}

/** What revoking a key leaves, and what it ends. */
export interface KeyWork {
  /** The newest 1,000 unfinished jobs of the key's person. They continue, as do the person's deployments. */
  readonly jobs: readonly JobSummary[];
  /** The person has further unfinished jobs. */
  readonly hasMoreJobs?: true;
  readonly deployments: readonly { readonly tenant: string; readonly name: string }[];
  /** The model servers that the key has registered. They continue. */
  readonly servers?: readonly string[];
  /** The schedules that submit with the key. They start no further runs. */
  readonly schedules: readonly { readonly tenant: string; readonly name: string }[];
  /** The valid enrolment tokens that the key has created. They are revoked with it. */
  readonly tokens: readonly TokenSummary[];
}

/** The response of `POST /api/tenants/NAME/hand-over`: how much of each kind has a new owner. */
export interface HandedOver
  extends Record<'tenant' | 'from' | 'to', string>, Record<'jobs' | 'schedules' | 'deployments' | 'batches' | 'files' | 'secrets', number> {
  /** The secrets that stay with `from`, because they would replace another in the jobs of `to`. */
  readonly keptSecrets: readonly string[];
}
