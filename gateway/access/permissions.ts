import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { Role } from '#contract/api/access.ts';
import { JOB_MODEL_ROUTES } from '#contract/inference/job-model-routes.ts';
import { MODEL_ROUTES } from '#contract/inference/model-routes.ts';
import { OLLAMA_MODEL_LISTS, OLLAMA_ROUTES } from '#contract/inference/ollama-routes.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * What the restricted roles may do. An action is a route (`GET /api/jobs/:id`) or a socket.io event (`socket submit`). An action that is not
 * listed here is denied to `inference`, `viewer` and `auditor` keys and, unless it is a GET, recorded in the audit log. Handlers check the tenant, and
 * whether an action needs `admin`.
 */

/** These routes ignore an API key: they are public, or check a token or signature of their own. `/*` is the web UI. */
const KEYLESS = new Set([
  'GET /*',
  'GET /healthz',
  'GET /readyz',
  'GET /api/openapi.json',
  'GET /objects/*',
  'PUT /objects/*',
  'GET /uploads/:sha256',
  'POST /uploads/:sha256',
  'PUT /uploads/:sha256',
  'GET /api/archives/:id',
  'OPTIONS /v1/*',
  'OPTIONS /api/*',
  'POST /api/enrol',
  'POST /api/rotate',
  'GET /join/join.sh',
  'GET /join/join.ps1',
  'GET /join/files/:name',
  'POST /join/packages',
  'GET /join/packages/:sha512',
  'GET /python/:name',
  'GET /api/sign-in',
  'POST /api/sign-in',
  'POST /api/sign-in/oidc/start',
  'POST /api/sign-in/oidc',
  'POST /api/sign-in/oidc/cli',
  'POST /api/sign-in/cli',
]);

const ANY_ROLE = ['GET /api/whoami', 'POST /api/sign-out', 'GET /api/cli', 'GET /api/cli/files/:name'];

/** Requests to a model. The usage log records them. */
const MODEL_CALLS = MODEL_ROUTES.filter((route) => route.startsWith('POST '));

const SOCKET_READS = ['jobs', 'devices', 'watch', 'unwatch', 'shard', 'why', 'devices:unwatch', 'map', 'map:unwatch'].map(
  (event) => `socket ${event}`,
);

// prettier-ignore
const REPORTS = [
  'GET /api/usage', 'GET /api/usage/totals', 'GET /api/usage/prices', 'GET /api/devices/:id/history', 'GET /api/events',
  'GET /api/events/acts', 'GET /api/storage', 'GET /metrics',
];

// prettier-ignore
const ALLOWED: Readonly<Partial<Record<Role, ReadonlySet<string>>>> = {
  inference: new Set([
    ...ANY_ROLE, ...MODEL_CALLS, ...OLLAMA_ROUTES,
    'GET /v1/models', 'GET /v1/models/*', 'GET /v1/responses/:id', 'DELETE /v1/responses/:id', 'GET /v1/streams/:id', 'GET /api/receipts/:id',
    'POST /v1/files', 'GET /v1/files', 'GET /v1/files/:id', 'GET /v1/files/:id/content', 'DELETE /v1/files/:id',
    'POST /v1/batches', 'GET /v1/batches', 'GET /v1/batches/:id', 'POST /v1/batches/:id/cancel',
  ]),
  viewer: new Set([
    ...ANY_ROLE, ...SOCKET_READS, ...OLLAMA_MODEL_LISTS, 'socket connect',
    'GET /api/jobs', 'GET /api/jobs/:id', 'GET /api/jobs/:id/outputs', 'GET /api/jobs/:id/receipts', 'GET /api/jobs/:id/result',
    'GET /api/jobs/:id/log', 'GET /api/jobs/:id/logs', 'GET /api/jobs/:id/why', 'GET /api/jobs/:id/shards', 'GET /api/jobs/:id/shards/:index',
    'GET /api/jobs/:id/shards/:index/why', 'GET /api/jobs/:id/shards/:index/output', 'GET /api/jobs/:id/shards/:index/receipt',
    'GET /api/jobs/:id/updates', 'GET /api/jobs/:id/archive', 'GET /api/jobs/:id/lock', 'GET /api/jobs/:id/table', 'GET /api/jobs/:id/reuse',
    'GET /api/jobs/:id/pipeline', 'GET /api/jobs/:id/description', 'GET /api/jobs/:id/imported', 'GET /api/jobs/:id/shards/:index/resources',
    'GET /api/jobs/:id/files', 'GET /api/jobs/:id/shards/:index/failed-files', 'GET /api/jobs/:id/shards/:index/chunks',
    'GET /api/erasures', 'GET /api/erasures/:id', 'GET /api/notices', 'GET /api/schedules', 'GET /api/schedules/:name',
    'GET /api/deployments', 'GET /api/deployments/:name', 'GET /api/deployments/:name/logs', 'GET /api/deployments/:name/set-aside',
    'GET /api/deployments/:name/entities', 'GET /api/deployments/:name/entities/:kind/:id',
    'GET /api/environments', 'GET /api/environments/:id', 'GET /api/environments/:id/lock', 'GET /api/builders',
    'GET /api/log', 'GET /api/log/growth', 'GET /api/log/keys', 'GET /api/receipts/:id',
    'GET /api/cluster', 'GET /api/coordinators', 'GET /api/devices', 'GET /api/devices/:id', 'GET /api/devices/:id/trust',
    'GET /api/devices/:id/activity', 'GET /api/history', 'GET /api/pools',
    'GET /api/trust', 'GET /api/models/:name/fit',
    'GET /api/models', 'GET /api/models/:name/settings', 'GET /v1/models', 'GET /v1/models/*', ...REPORTS,
  ]),
  auditor: new Set([...ANY_ROLE, ...REPORTS]),
};

/** Actions that change no stored state, although they are no GET. A signed upload completes the recorded `POST /api/objects`, or an attempt. */
const NOT_AUDITED = new Set([
  ...MODEL_CALLS,
  ...SOCKET_READS,
  // A client sends these many times per second. The submission and the end of its open job are recorded.
  'POST /api/jobs/:id/shards',
  'POST /api/jobs/:id/results',
  'POST /api/jobs/:id/calls',
  // So is the start of an exec session, but not its steps.
  'POST /api/exec/:session',
  // So are the versions and the deletion of a deployment, but not its calls.
  'POST /api/deployments/:name/:kind/:id',
  'POST /api/deployments/:name/:kind/:id/:message',
  'OPTIONS /v1/*',
  'OPTIONS /api/*',
  'PUT /objects/*',
  'POST /uploads/:sha256',
  'PUT /uploads/:sha256',
  'POST /api/sign-in/oidc/start',
  'POST /join/packages',
]);

export function takesKey(action: string): boolean {
  return !KEYLESS.has(action);
}

export function changesState(action: string): boolean {
  return !action.startsWith('GET ') && !NOT_AUDITED.has(action);
}

/** Returns the error to answer with, or undefined if the role may perform the action. */
export function denial({ role, job }: Pick<Principal, 'role' | 'job'>, action: string): GridError | undefined {
  if (job !== undefined && !JOB_MODEL_ROUTES.includes(action)) {
    return new GridError('FORBIDDEN', `a job can only list and call models; it may not use ${action}`, { fix: 'use an API key' });
  }
  if (role === 'admin' || role === 'submitter' || ALLOWED[role]?.has(action) === true) return undefined;
  const may = {
    inference: 'can only call models',
    viewer: 'can only read its tenant’s jobs, and the state of the grid',
    auditor: 'can only read usage and the audit log',
  }[role];
  return new GridError('FORBIDDEN', `a key with the role ${role} ${may}; it may not use ${action}`, {
    fix: 'ask an administrator of the grid for a key with another role',
  });
}

/** Whether a key may use a file or batch. An `inference` key sees only its own; other keys see their tenant's. */
export function mayUse(
  by: Pick<Principal, 'keyId' | 'tenant' | 'role'>,
  owner: { readonly tenant: string; readonly apiKey?: string },
): boolean {
  return owner.tenant === by.tenant && (by.role !== 'inference' || owner.apiKey === by.keyId);
}
