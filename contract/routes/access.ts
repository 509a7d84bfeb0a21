import { z } from 'zod';

import {
  type AuditEvent,
  type HandedOver,
  type Identity,
  type KeySummary,
  type KeyWork,
  ModelPattern,
  Role,
  ROLES,
  type SignInMethods,
} from '../api/access.ts';
import { ACT_KINDS, type AuditActsPage } from '../api/audit-acts.ts';
import { CLI_SECRET, type CliApproved } from '../api/cli-sign-in.ts';
import { type JobLimits, JobLimitsChange, type ResourceSummary } from '../api/job-limits.ts';
import { SecretChange, SecretSummary } from '../api/secrets.ts';
import { PersonName, PolicyChange, TenantName, type TenantSummary } from '../api/tenant-policy.ts';
import type { KeyLimits } from '../api/usage.ts';
import { StoredSecretName } from '../data/bucket-secret.ts';
import { MAX_LARGEST, TenantStorage } from '../data/storage.ts';
import { MAX_RESOURCE_COUNT, ResourceName } from '../jobs/requirements.ts';
import { Label } from '../primitives.ts';
import { ById, OfTenant } from './parameters.ts';
import { ADMINS, AUDITORS, json, NO_KEY, type Routes, SUBMITTERS, VIEWERS } from './route.ts';
import { PoolName } from '../pools/pool-names.ts';

const NewKey = z.strictObject({
  name: Label,
  tenant: TenantName.default('default'),
  role: Role.default('submitter'),
  ttlSeconds: z
    .number()
    .int()
    .min(1)
    .max(3_650 * 86_400)
    .optional(),
  models: z.array(ModelPattern).min(1).max(100).optional(),
  pool: PoolName.optional().describe('The pool of a key with the role autoscaler.'),
});
const BySecret = z.object({ name: StoredSecretName });
const WholeNumber = z.coerce.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const EventQuery = z.strictObject({
  tenant: z.string().max(120).optional(),
  key: z.string().max(120).optional(),
  target: z.string().max(200).optional(),
  /** A part of the action, in any case. */
  action: z.string().max(200).optional(),
  /** `true`: only requests that were refused or failed. */
  failed: z.enum(['true', 'false']).optional(),
  /** Milliseconds since 1970. */
  from: WholeNumber.optional(),
  /** The id of the oldest event of the previous page. */
  before: WholeNumber.optional(),
  limit: WholeNumber.min(1).max(1_000).default(100),
});
const ActsQuery = EventQuery.extend({
  kind: z.enum(ACT_KINDS).optional(),
  /** Words that must all occur in the event's description, in any case. */
  find: z.string().max(200).optional(),
  /** `true`: also the requests that only prepare or complete a user's action, such as the uploads of a job. */
  steps: z.enum(['true', 'false']).optional(),
});
const Code = z.strictObject({ code: z.string().min(1).max(100) });
const Callback = z.strictObject({
  /** The query string with which the provider sent the browser back. */
  query: z.string().max(16_384),
  verifier: z.string().regex(/^[\w-]{43}$/, 'expected the verifier from /api/sign-in/oidc/start'),
});
const HexSecret = z.string().regex(CLI_SECRET, 'expected 64 hex digits');
const CliApproval = Callback.extend({ request: HexSecret });
const CliSecret = Code.extend({ secret: HexSecret });
const ByResource = z.object({ name: ResourceName });
const ResourceCount = z.strictObject({
  count: z.number().int().min(0).max(MAX_RESOURCE_COUNT),
  create: z.boolean().optional().describe('refuse a name that is in use'),
});
const ByTenant = z.object({ name: TenantName });
const Limit = z.number().int().min(1).nullable();
const PerMinute = z.number().int().min(1).max(0x7fff_ffff).nullable();
const Limits = z.strictObject({
  requestsPerMinute: PerMinute.default(null),
  tokensPerMinute: PerMinute.default(null),
  monthlyTokens: Limit.default(null),
});
const LimitsChange = JobLimitsChange.extend({
  requestsPerMinute: PerMinute.exactOptional(),
  tokensPerMinute: PerMinute.exactOptional(),
  monthlyTokens: Limit.exactOptional(),
});

/** `audit` has the category of the audit log's entry and its phrase, whose verb is given as `infinitive/past`. */
export const ACCESS_ROUTES = {
  'GET /api/whoami': {
    id: 'whoami',
    summary: 'Get the name, tenant, role and permitted routes of the key, and the grid’s public key',
    roles: ROLES,
    onStandby: true,
    response: json<Identity>(),
  },
  'POST /api/keys': {
    id: 'createKey',
    summary: 'Create an API key',
    roles: ADMINS,
    body: NewKey,
    status: 201,
    response: json<KeySummary & { key: string }>(),
    takesIdempotencyKey: true,
    audit: ['access', 'create/created the key {key}'],
  },
  'GET /api/keys': { id: 'listKeys', summary: 'List API keys', roles: ADMINS, response: json<KeySummary[]>() },
  'GET /api/keys/:id/work': {
    id: 'getKeyWork',
    summary: 'List what continues and what ends if a key is revoked',
    roles: ADMINS,
    params: ById,
    response: json<KeyWork>(),
  },
  'POST /api/keys/:id/revoke': {
    id: 'revokeKey',
    summary: 'Revoke an API key and its enrolment tokens',
    roles: ADMINS,
    params: ById,
    response: json<{ id: string; revoked: boolean; work: KeyWork }>(),
    audit: ['access', 'revoke/revoked the key {key}'],
  },
  'GET /api/keys/:id/limits': {
    id: 'getKeyLimits',
    summary: 'Get the rate limits of a key',
    roles: ADMINS,
    params: ById,
    response: json<KeyLimits>(),
  },
  'PUT /api/keys/:id/limits': {
    id: 'setKeyLimits',
    summary: 'Replace the rate limits of a key',
    roles: ADMINS,
    params: ById,
    body: Limits,
    response: json<KeyLimits>(),
    audit: ['access', 'set/set the limits of the key {key}'],
  },
  'PATCH /api/keys/:id/limits': {
    id: 'changeKeyLimits',
    summary: 'Change the named rate limits and job limits of a key',
    roles: ADMINS,
    params: ById,
    body: LimitsChange,
    response: json<KeyLimits>(),
    audit: ['access', 'set/set the limits of the key {key}'],
  },
  'PUT /api/keys/:id/job-limits': {
    id: 'setJobLimits',
    summary: 'Limit the priority and cores of all keys with this key’s name and tenant',
    roles: ADMINS,
    params: ById,
    body: JobLimitsChange,
    response: json<JobLimits & { tenant: string; name: string; loweredJobs: number }>(),
    audit: ['access', 'set/set the job limits of {key}'],
  },
  'GET /api/resources': {
    id: 'listResources',
    summary: 'List the counted resources and the jobs that hold them',
    roles: VIEWERS,
    response: json<ResourceSummary[]>(),
  },
  'PUT /api/resources/:name': {
    id: 'setResource',
    summary: 'Create a counted resource, or change its count',
    roles: ADMINS,
    params: ByResource,
    body: ResourceCount,
    response: json<ResourceSummary>(),
    takesIdempotencyKey: true,
    audit: ['settings', 'set/set the counted resource {target}'],
  },
  'DELETE /api/resources/:name': {
    id: 'deleteResource',
    summary: 'Delete a counted resource that no open job uses',
    roles: ADMINS,
    params: ByResource,
    response: json<{ name: string; deleted: true }>(),
    audit: ['settings', 'delete/deleted the counted resource {target}'],
  },
  'GET /api/tenants': {
    id: 'listTenants',
    summary: 'List the weights and quotas of tenants',
    roles: ADMINS,
    response: json<TenantSummary[]>(),
  },
  'PUT /api/tenants/:name': {
    id: 'setTenantPolicy',
    summary: 'Change the weight, quotas, allowed hosts or pools of a tenant',
    roles: ADMINS,
    params: ByTenant,
    body: PolicyChange,
    response: json<TenantSummary>(),
    takesIdempotencyKey: true,
    audit: ['settings', 'change/changed the tenant {target}'],
  },
  'POST /api/tenants/:name/hand-over': {
    id: 'handOverWork',
    summary: 'Give the jobs, schedules, deployments, batches, files and secrets of one person to another',
    roles: ADMINS,
    params: ByTenant,
    body: z.strictObject({ from: PersonName, to: PersonName }),
    response: json<HandedOver>(),
    audit: ['access', 'hand/handed over work in the tenant {target}'],
  },
  'GET /api/storage': {
    id: 'getStorage',
    summary: 'Get the stored bytes of tenants, and the largest things to delete',
    roles: AUDITORS,
    query: OfTenant.extend({
      largest: z.coerce.number().int().min(0).max(MAX_LARGEST).optional().describe('how many things to list; default: 5'),
    }),
    response: TenantStorage.array(),
  },
  'DELETE /api/storage/uploads': {
    id: 'discardUploads',
    summary: 'Stop counting the uploads that nothing uses',
    roles: SUBMITTERS,
    query: OfTenant,
    response: TenantStorage,
    audit: ['settings', 'discard/discarded the unused uploads'],
  },
  'GET /api/secrets': {
    id: 'listSecrets',
    summary: 'List the names of secrets; an admin gets those of all tenants',
    roles: SUBMITTERS,
    query: OfTenant,
    response: SecretSummary.array(),
  },
  'PUT /api/secrets/:name': {
    id: 'setSecret',
    summary: 'Create or replace a secret',
    roles: SUBMITTERS,
    params: BySecret,
    body: SecretChange,
    response: SecretSummary,
    takesIdempotencyKey: true,
    audit: ['access', 'set/set the secret {target}'],
  },
  'DELETE /api/secrets/:name': {
    id: 'deleteSecret',
    summary: 'Delete a secret',
    roles: SUBMITTERS,
    params: BySecret,
    query: OfTenant.extend({ owner: SecretChange.shape.owner }),
    response: json<{ tenant: string; name: string }>(),
    audit: ['access', 'delete/deleted the secret {target}'],
  },
  'GET /api/events': {
    id: 'listAuditEvents',
    summary: 'Read the audit log, newest first',
    roles: AUDITORS,
    query: EventQuery,
    response: json<AuditEvent[]>(),
  },
  'GET /api/events/acts': {
    id: 'listAuditActs',
    summary: 'Read the audit log in words, with one entry for each act',
    roles: AUDITORS,
    query: ActsQuery,
    response: json<AuditActsPage>(),
  },
  'GET /api/sign-in': {
    id: 'getSignInMethods',
    summary: 'Get the sign-in methods of the web UI',
    roles: NO_KEY,
    response: json<SignInMethods>(),
  },
  'POST /api/sign-in/links': {
    id: 'createSignInLink',
    summary: 'Create a single-use sign-in code',
    roles: ADMINS,
    status: 201,
    response: json<{ path: string; expiresAt: number }>(),
    audit: ['access', 'create/created a sign-in link'],
  },
  'POST /api/sign-in/codes': {
    id: 'createLoginCode',
    summary: 'Create a code that can be exchanged once for the given API key',
    roles: ROLES,
    body: z.strictObject({ key: z.string().max(100) }),
    status: 201,
    response: json<{ id: string; code: string; expiresAt: number }>(),
    audit: ['access', 'create/created a login code for the key {key}'],
  },
  'POST /api/sign-in': {
    id: 'signIn',
    summary: 'Exchange a sign-in code for a session key, or a login code for its API key',
    roles: NO_KEY,
    body: Code,
    status: 201,
    response: json<{ key: string }>(),
    audit: ['access', 'sign/signed in with a link'],
  },
  'POST /api/sign-in/oidc/start': {
    id: 'startOidcSignIn',
    summary: 'Get the authorization URL of the OpenID provider',
    roles: NO_KEY,
    response: json<{ url: string; verifier: string }>(),
    audit: false,
  },
  'POST /api/sign-in/oidc': {
    id: 'finishOidcSignIn',
    summary: 'Exchange the provider’s response for a session key',
    roles: NO_KEY,
    body: Callback,
    status: 201,
    response: json<{ key: string }>(),
    audit: ['access', 'sign/signed in with single sign-on'],
  },
  'POST /api/sign-in/oidc/cli': {
    id: 'approveCliSignIn',
    summary: 'Approve a request of `login --sso` with the provider’s response, and get its code',
    roles: NO_KEY,
    body: CliApproval,
    response: json<CliApproved>(),
    audit: ['access', 'approve/approved a sign-in of the CLI', 'step'],
  },
  'POST /api/sign-in/cli': {
    id: 'finishCliSignIn',
    summary: 'Exchange the secret of an approved request and the browser’s code for a key',
    roles: NO_KEY,
    body: CliSecret,
    status: 201,
    response: json<{ key: string }>(),
    audit: ['access', 'sign/signed in to the CLI with single sign-on'],
  },
  'POST /api/sign-out': {
    id: 'signOut',
    summary: 'End a session',
    roles: ROLES,
    response: json<{ revoked: boolean }>(),
    clients: 'any level',
    audit: ['access', 'sign/signed out'],
  },
} satisfies Routes;
