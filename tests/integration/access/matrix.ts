import { createHash, randomUUID } from 'node:crypto';

import * as the from './resources.ts';
import { BATCH, CHAT, COMPLETION, MESSAGE, OLLAMA_CHAT, RESPONSE, submission } from './samples.ts';
import { MODEL, type Role, type Scene, TENANT } from './scene.ts';

/**
 * Who may use each HTTP route and socket.io event. The tests fail for one that has no row, send each row's request in every role, and
 * derive bad input from it. docs/internals/extending.md shows how to add a route.
 */

/** The status that a role is refused with. A role that is not listed is allowed. */
const NO_KEY = { anonymous: 401, revoked: 401 } as const;
export const ACCESS = {
  public: {},
  anyKey: NO_KEY,
  admin: { ...NO_KEY, outsider: 403, colleague: 403, owner: 403 },
  /** The request names a whole tenant. Without it, a submitter may use the route. */
  wholeTenant: { ...NO_KEY, outsider: 403, colleague: 403, owner: 403 },
  tenantOrAdmin: { ...NO_KEY, outsider: 404 },
  ownerOrAdmin: { ...NO_KEY, outsider: 404, colleague: 403 },
  /** The request names the owner's tenant. */
  namedTenant: { ...NO_KEY, outsider: 403 },
  /** The request names the owner's tenant, and the owner's work in it. */
  namedWork: { ...NO_KEY, outsider: 403, colleague: 403 },
  ownerOnly: { ...NO_KEY, outsider: 404, admin: 404, colleague: 404 },
  /** The request names a job and the objects of the owner. */
  ownerNeeds: { ...NO_KEY, outsider: 404, admin: 404, colleague: 403 },
  /** The request names the owner's objects. */
  objectOwner: { ...NO_KEY, outsider: 422, admin: 422, colleague: 422 },
  /** No key replaces the enrolment token. */
  enrolmentToken: { anonymous: 401, revoked: 401, outsider: 401, admin: 401, colleague: 401, owner: 401 },
  /** No key replaces the signature. */
  signedUrl: { anonymous: 403, revoked: 403, outsider: 403, admin: 403, colleague: 403, owner: 403 },
} as const satisfies Record<string, Partial<Record<Role, number>>>;

/**
 * The rows that are open to the restricted roles; all others that take a key refuse them with 403. Where a row is open, `viewer` gets what
 * `owner` gets, and the others what `colleague` gets.
 */
export const OPEN_TO = {
  inference:
    /^\w+ \/(v1\/|api\/(whoami|cli|cli\/files\/:name|sign-out|sign-in\/codes|receipts\/:id|version|tags|ps|show|pull|chat|generate|embed|embeddings)$)/,
  viewer:
    /^GET \/(metrics$|v1\/models|api\/(whoami|cli|jobs(?!\/:id\/(spec|input)$)|deployments(?!\/:name\/options$)|schedules(?!\/:name\/(job|input)$)|erasures|notices$|environments|builders|log|receipts|cluster|coordinators|devices|pools|resources|history|trust|models(\/:name\/(settings|fit))?$|usage|storage|events))|^GET \/api\/(version|tags|ps)$|^POST \/api\/(sign-out|sign-in\/codes|show|pull)$|^(jobs|devices|watch|unwatch|shard|why|devices:unwatch|map|map:unwatch)$/,
  // Its key is for another pool than the rows use.
  autoscaler: /^GET \/api\/(whoami|cli)|^POST \/api\/sign-(out|in\/codes)$/,
  auditor: /^GET \/(metrics$|api\/(whoami|cli|usage|storage|events|devices\/:id\/history$))|^POST \/api\/sign-(out|in\/codes)$/,
} as const;

/** The rows that leave no entry in the audit log. */
export const UNAUDITED =
  /^(GET|OPTIONS) |^POST \/api\/(exec\/|pools\/:name\/autoscale$)|^PUT \/objects\/|^\w+ \/uploads\/|^POST \/(v1\/(?!files|batches)|v1\/batches\/revisions$|api\/sign-in\/(oidc|cli)|api\/jobs\/:id\/(shards|results|calls|upload)$|api\/deployments\/:name\/:kind\/|api\/(show|pull|chat|generate|embed|embeddings)$|join\/)|^(jobs|devices|watch|unwatch|shard|why|devices:unwatch|map|map:unwatch)$/;

export interface Row {
  readonly access: keyof typeof ACCESS;
  /** Fills the first path parameter. Further ones are 0. */
  readonly of?: the.Resource;
  readonly query?: Readonly<Record<string, string>>;
  /** A valid body or socket payload, or a function that makes one. */
  readonly body?: object | ((scene: Scene) => unknown);
  /** The route waits on purpose before it refuses an unknown id, so the property tests keep the valid one. */
  readonly waitsForUnknownIds?: true;
  /** What an allowed role gets, if it is not a success. */
  readonly status?: number;
}

const job = { access: 'ownerOrAdmin', of: the.finishedJob } as const;
/** tests/integration/exec.slow.test.ts shows that another key cannot use a real session. */
const session = { access: 'anyKey', of: () => 'dev-none.none', status: 404 } as const;
const deployed = { access: 'namedWork', of: the.deployment, query: { tenant: TENANT } } as const;
const scheduled = { access: 'namedWork', of: the.schedule, query: { tenant: TENANT } } as const;
const signed = {
  access: 'signedUrl',
  of: ({ job: { spec } }: Scene) => `sha256/${spec.module.sha256}`,
  query: { e: '1', n: '1', sig: 'a' },
} as const;
const chunked = { access: 'signedUrl', of: ({ job: { spec } }: Scene) => spec.module.sha256, query: { token: 'a.b' } } as const;

// prettier-ignore
export const ROUTES: Readonly<Record<string, Row>> = {
  'GET /healthz': { access: 'public' },
  'GET /readyz': { access: 'public' },
  'GET /api/openapi.json': { access: 'public' },
  'GET /metrics': { access: 'anyKey' },
  'GET /api/whoami': { access: 'anyKey' },
  'POST /api/enrol': { access: 'public', body: (scene) => the.enrolRequest(scene) },
  'POST /api/rotate': { access: 'public', body: the.rotateRequest },

  'GET /api/join': { access: 'admin' },
  'GET /join/join.sh': { access: 'public' },
  'GET /join/join.ps1': { access: 'public' },
  'GET /api/cli': { access: 'anyKey' },
  'GET /api/cli/files/:name': { access: 'anyKey', of: () => 'agent' },
  'GET /join/files/:name': { access: 'enrolmentToken', of: () => 'agent' },
  'POST /join/packages': { access: 'public', body: the.engineRequest, status: 404 },
  'GET /python/:name': { access: 'public', of: () => 'corpgrid-0.1.0-py3-none-any.whl' },
  'GET /join/packages/:sha512': { access: 'public', of: () => 'ab'.repeat(64), status: 404 },

  'GET /objects/*': signed,
  'PUT /objects/*': signed,
  'GET /uploads/:sha256': chunked,
  'POST /uploads/:sha256': chunked,
  'PUT /uploads/:sha256': chunked,
  'POST /api/objects': { access: 'anyKey', body: ({ job: { spec } }) => spec.module },
  'PUT /api/objects/:sha256': { access: 'anyKey', of: () => createHash('sha256').update('{}').digest('hex'), query: { size: '2' }, body: {} },
  'PUT /uploads/:sha256/batch': chunked,
  'PUT /objects/outputs/:sha256': chunked,
  'POST /api/objects/missing': { access: 'anyKey', body: ({ job: { spec } }) => ({ objects: [spec.module] }) },
  'POST /api/objects/batch': { access: 'anyKey', body: BATCH },
  'GET /api/objects/unused': { access: 'admin' },
  'POST /api/objects/sweep': { access: 'admin', body: { dryRun: true } },
  'POST /api/objects/verify': { access: 'admin', body: { quarantine: false } },

  'POST /api/jobs': { access: 'objectOwner', body: (scene) => ({ id: randomUUID(), spec: scene.job.spec }) },
  'GET /api/jobs': { access: 'anyKey', query: { limit: '100' } },
  'GET /api/jobs/:id': { ...job, access: 'tenantOrAdmin' },
  'DELETE /api/jobs/:id': { ...job, of: the.cancelledJob },
  'GET /api/old-jobs': { access: 'wholeTenant', query: { olderThanSeconds: '86400', tenant: TENANT, allTenants: 'false' } },
  'POST /api/old-jobs/delete': { access: 'wholeTenant', body: { finishedBefore: 1, tenant: TENANT, allTenants: false } },
  'POST /api/jobs/:id/erase': { ...job, of: the.cancelledJob },
  'GET /api/erasures': { access: 'anyKey', query: { limit: '100', open: 'false', tenant: TENANT } },
  'GET /api/erasures/:id': { access: 'tenantOrAdmin', of: the.erasure },
  'POST /api/jobs/:id/pause': { ...job, of: the.openJob },
  'POST /api/jobs/:id/suspend': { ...job, of: the.openJob },
  'PUT /api/jobs/:id/priority': { ...job, of: the.openJob, body: { priority: 5 } },
  'PUT /api/jobs/:id/time-limit': { ...job, body: { seconds: 60 }, status: 409 },
  'POST /api/jobs/:id/shards/:index/restart': { ...job, status: 409 },
  'GET /api/jobs/:id/shards/:index/resources': job,
  'POST /api/jobs/:id/resume': { ...job, status: 409 },
  'POST /api/jobs/:id/cancel': { ...job, of: the.openJob },
  'POST /api/jobs/:id/retry': { ...job, of: the.cancelledJob, body: () => ({ id: randomUUID() }) },
  'POST /api/jobs/:id/repair': { ...job, body: { shards: [0], bundles: [] }, status: 409 },
  'POST /api/jobs/:id/shards': { ...job, of: the.unclosedJob, body: { first: 0, shards: [{ inputBase64: 'aGk=' }] } },
  'POST /api/jobs/:id/results': { ...job, of: the.unclosedJob, body: { cursor: '', waitMs: 0 } },
  'POST /api/jobs/:id/upload': { ...job, body: { objects: 0 } },
  'POST /api/jobs/:id/close': { ...job, of: the.unclosedJob, body: { shards: 0 } },
  'POST /api/jobs/:id/shards/:index/stop': { ...job, of: the.unclosedJob, status: 404 },
  'POST /api/jobs/:id/calls': { ...job, of: the.calledJob, body: { id: 'one', shard: { inputBase64: 'aGk=' }, waitMs: 0 } },
  'POST /api/jobs/:id/calls/:call/stop': { ...job, of: the.calledJob },
  'POST /api/jobs/:id/exec': { ...job, body: { shard: 0, command: ['true'], terminal: { columns: 80, rows: 24 } }, status: 409 },
  // tests/integration/publish.slow.test.ts covers the owner's colleagues, and the WebSocket.
  'POST /api/jobs/:id/publish': { ...job, body: { shard: 0, ports: [8888] }, status: 409 },
  'POST /api/exec/:session': { ...session, body: { action: 'write', number: 0, base64: 'aGk=' } },
  'GET /api/jobs/:id/description': job,
  'GET /api/jobs/:id/spec': job,
  'GET /api/jobs/:id/files': job,
  'GET /api/jobs/:id/lost-outputs': job,
  'GET /api/jobs/:id/input': { ...job, query: { sha256: '0'.repeat(64) }, status: 404 },
  'GET /api/jobs/:id/outputs': job,
  'GET /api/jobs/:id/receipts': job,
  'GET /api/jobs/:id/result': job,
  'GET /api/jobs/:id/imported': job,
  'GET /api/jobs/:id/changes': { ...job, status: 409 },
  'GET /api/jobs/:id/changes/:index': { ...job, status: 409 },
  'GET /api/last-session': { access: 'anyKey', query: { project: '0'.repeat(32) } },
  'POST /api/jobs/:id/export': { ...job, of: the.cancelledJob, body: { out: 's3://results/run/', prune: true }, status: 409 },
  'GET /api/jobs/:id/archive': job,
  'GET /api/archives/:id': { access: 'signedUrl', of: the.finishedJob, query: { e: '9999999999', sig: 'a' } },
  'GET /api/jobs/:id/log': { ...job, query: { shard: '0', limit: '10', trouble: 'false' } },
  'GET /api/jobs/:id/logs': { ...job, query: { shard: '0', stream: 'stderr', order: 'shard', after: '' } },
  'GET /api/jobs/:id/record': job,
  'GET /api/jobs/:id/records': job,
  'GET /api/jobs/:id/shards': { ...job, query: { from: '0', limit: '10' } },
  'GET /api/jobs/:id/updates': { ...job, query: { from: '0' } },
  'GET /api/jobs/:id/why': job,
  'GET /api/jobs/:id/reuse': job,
  'GET /api/jobs/:id/pipeline': { ...job, access: 'tenantOrAdmin' },
  'GET /api/jobs/:id/table': { ...job, query: { format: 'json', limit: '10' } },
  'GET /api/jobs/:id/lock': { ...job, status: 409 },
  'GET /api/jobs/:id/shards/:index': job,
  'GET /api/jobs/:id/shards/:index/why': job,
  'GET /api/jobs/:id/shards/:index/output': job,
  'GET /api/jobs/:id/output-files': { ...job, query: { from: '0', limit: '10' } },
  'GET /api/jobs/:id/output-batch': { ...job, query: { shards: '0' } },
  'GET /api/jobs/:id/shards/:index/chunks': { ...job, status: 404 },
  'GET /api/jobs/:id/shards/:index/failed-files': { ...job, status: 404 },
  'GET /api/jobs/:id/shards/:index/attachment': { ...job, status: 404 },
  'GET /api/jobs/:id/shards/:index/receipt': job,
  'GET /api/log': { access: 'anyKey' },
  'GET /api/log/growth': { access: 'anyKey', query: { from: '1' } },
  'GET /api/log/keys': { access: 'anyKey' },

  'GET /api/cluster': { access: 'anyKey' },
  'GET /api/maintenance': { access: 'admin' },
  'GET /api/coordinators': { access: 'anyKey' },
  'GET /api/devices': { access: 'anyKey' },
  'GET /api/devices/:id': { access: 'anyKey', of: the.worker },
  'PUT /api/devices/:id': { access: 'admin', of: (scene) => the.spareDevice(scene), body: { name: 'renamed', trusted: false, pools: [] } },
  'GET /api/devices/:id/activity': { access: 'anyKey', of: the.worker },
  'GET /api/devices/:id/resources': { access: 'admin', of: the.worker },
  'GET /api/devices/:id/availability': { access: 'admin', of: the.worker },
  'GET /api/history': { access: 'anyKey', query: { span: 'day' } },
  'GET /api/devices/:id/trust': { access: 'anyKey', of: the.worker },
  'POST /api/devices/:id/drain': { access: 'admin', of: (scene) => the.spareDevice(scene), body: { graceSeconds: 1 } },
  'POST /api/devices/:id/update': { access: 'admin', of: the.worker, body: ({ modelFile }) => ({ package: modelFile, graceSeconds: 1, connectSeconds: 1 }), status: 409 },
  'POST /api/devices/:id/undrain': { access: 'admin', of: the.worker },
  'POST /api/devices/:id/pardon': { access: 'admin', of: the.worker, body: { app: 'ab'.repeat(32) }, status: 409 },
  'POST /api/devices/:id/revoke': { access: 'admin', of: (scene) => the.spareDevice(scene) },

  'GET /api/pools': { access: 'anyKey' },
  'POST /api/pools': { access: 'admin', body: () => ({ name: randomUUID(), tenants: ['default'] }) },
  'PUT /api/pools/:name': { access: 'admin', of: the.pool, body: { tenants: ['*'], limits: { cores: 2, hours: 'Sat-Sun' } } },
  'POST /api/pools/:name/autoscale': { access: 'admin', of: the.pool, body: { run: randomUUID(), max: 1, isFailing: false } },
  'POST /api/pools/:name/tokens': { access: 'admin', of: the.pool, body: { max: 1_000, ttlSeconds: 60 } },
  'POST /api/pools/:name/tokens/revoke': { access: 'admin', of: the.pool, body: { id: 'a' } },
  'DELETE /api/pools/:name': { access: 'admin', of: the.pool },
  'POST /api/pools/:name/add': { access: 'admin', of: the.pool, body: async (scene) => ({ devices: [await the.spareDevice(scene)] }) },
  'POST /api/pools/:name/remove': { access: 'admin', of: the.pool, body: async (scene) => ({ devices: [await the.spareDevice(scene)] }) },

  'GET /api/environments': { access: 'anyKey' },
  'POST /api/environments': { access: 'anyKey', body: { environment: { conda: ['zlib'] }, platform: 'linux-x64' } },
  'GET /api/environments/:id': { access: 'tenantOrAdmin', of: the.unbuiltEnvironment },
  'GET /api/environments/:id/lock': { access: 'tenantOrAdmin', of: the.unbuiltEnvironment, status: 409 },
  'DELETE /api/environments/:id': { access: 'ownerOrAdmin', of: the.unbuiltEnvironment },
  'GET /api/builders': { access: 'anyKey' },
  'PUT /api/builders/:id': { access: 'admin', of: (scene) => the.spareDevice(scene) },
  'DELETE /api/builders/:id': { access: 'admin', of: (scene) => the.spareDevice(scene) },

  'GET /api/trust': { access: 'anyKey' },
  'GET /api/models': { access: 'anyKey' },
  'POST /api/models': { access: 'admin', body: ({ modelFile }) => ({ name: randomUUID(), file: modelFile, contextSize: 64 }) },
  'POST /api/models/parts': { access: 'admin', body: ({ modelFile }) => ({ name: randomUUID(), file: modelFile, parts: [modelFile] }) },
  'POST /api/models/pull': { access: 'admin', body: the.pullRequest },
  'POST /api/models/preview': { access: 'admin', body: { source: 'hf:owner/repository/tiny.gguf', contextSize: 64 } },
  'POST /api/models/pulls/:id/cancel': { access: 'admin', of: the.endedPull, status: 409 },
  'POST /api/models/pulls/:id/dismiss': { access: 'admin', of: the.endedPull },
  'GET /api/models/:name/fit': { access: 'anyKey', of: the.storedModel, query: { contextSize: '64', sequences: '1', kvCache: 'f16' } },
  'GET /api/models/pulls': { access: 'admin' },
  'GET /api/models/pulls/:id': { access: 'admin', of: the.pull },
  'PUT /api/models/:name/server': { access: 'admin', of: () => 'own-server', body: { port: 8_000, startSeconds: 1, idleSeconds: 1, spec: { version: 1, name: 'a', run: ['true'], shards: { count: 1 } } } },
  'DELETE /api/models/:name': { access: 'admin', of: the.storedModel },
  'GET /api/models/:name/settings': { access: 'anyKey', of: the.servedModel },
  'PUT /api/models/:name/settings': { access: 'admin', of: the.storedModel, body: { contextSize: 64, sequences: 1, sampling: { temperature: 0.5 }, aliases: [], keepLoaded: false } },
  'POST /api/models/:name/load': { access: 'admin', of: the.servedModel, body: {} },
  'POST /api/models/:name/unload': { access: 'admin', of: the.storedModel, body: {} },

  'POST /api/keys': { access: 'admin', body: { name: 'a', tenant: 'a', role: 'submitter', ttlSeconds: 60, models: ['a*'] } },
  'GET /api/keys': { access: 'admin' },
  'GET /api/keys/:id/work': { access: 'admin', of: the.apiKey },
  'POST /api/keys/:id/revoke': { access: 'admin', of: the.apiKey },
  'GET /api/keys/:id/limits': { access: 'admin', of: the.apiKey },
  'PUT /api/keys/:id/job-limits': { access: 'admin', of: the.apiKey, body: { maxPriority: 100, maxCores: 1_000 } },
  'GET /api/resources': { access: 'anyKey' },
  'PUT /api/resources/:name': { access: 'admin', of: () => 'matlab', body: { count: 1 } },
  'DELETE /api/resources/:name': { access: 'admin', of: () => 'unknown', status: 404 },
  'PATCH /api/keys/:id/limits': { access: 'admin', of: the.apiKey, body: { maxCores: 1_000, requestsPerMinute: 1, monthlyTokens: null } },
  'PUT /api/keys/:id/limits': { access: 'admin', of: the.apiKey, body: { requestsPerMinute: 1, tokensPerMinute: 1, monthlyTokens: 1 } },
  'GET /api/sign-in': { access: 'public' },
  'POST /api/sign-in': { access: 'public', body: the.signInRequest },
  'POST /api/sign-in/codes': { access: 'anyKey', body: the.loginCodeRequest },
  'POST /api/sign-in/links': { access: 'admin' },
  // The scene has no OpenID provider; tests/e2e/sign-in.slow.test.ts has one.
  'POST /api/sign-in/oidc/start': { access: 'public', status: 404 },
  'POST /api/sign-in/oidc': { access: 'public', body: { query: 'code=a', verifier: 'a'.repeat(43) }, status: 404 },
  'POST /api/sign-in/oidc/cli': { access: 'public', body: { query: 'code=a', verifier: 'a'.repeat(43), request: 'a'.repeat(64) }, status: 404 },
  'POST /api/sign-in/cli': { access: 'public', body: { secret: 'a'.repeat(64), code: 'a' }, status: 404 },
  'POST /api/sign-out': { access: 'anyKey' },
  'GET /api/events': { access: 'anyKey', query: { limit: '100', from: '0', before: '1000000', target: 'a', key: 'a', tenant: 'a' } },
  'GET /api/events/acts': { access: 'anyKey', query: { limit: '100', find: 'the', kind: 'jobs', steps: 'true', failed: 'false' } },
  'POST /api/tokens': { access: 'admin', body: { name: 'a', uses: 1, ttlSeconds: 60, owner: 'a', trusted: false, pools: [] } },
  'GET /api/tokens': { access: 'admin' },
  'POST /api/tokens/:id/revoke': { access: 'admin', of: the.token },
  'GET /api/tenants': { access: 'admin' },
  'PUT /api/tenants/:name': { access: 'admin', of: () => 'spare', body: { weight: 2, maxRunning: 1, maxGpus: 1, storageBytes: 1, cacheSeconds: 60, eraseAfterJob: true, allowHosts: ['api.test'], pools: [] } },
  'POST /api/tenants/:name/hand-over': { access: 'admin', of: () => TENANT, body: { from: 'a leaver', to: 'a key' } },
  'GET /api/schedules': { access: 'namedTenant', query: { tenant: TENANT } },
  'PUT /api/schedules/:name': { ...scheduled, body: the.scheduleRequest },
  'PUT /api/schedules/:name/settings': { ...scheduled, body: { cron: '@yearly', timeZone: 'UTC', missed: 'once', overlap: 'allow', keep: 5 } },
  'GET /api/schedules/:name': { ...scheduled, access: 'namedTenant' },
  'GET /api/schedules/:name/job': scheduled,
  'GET /api/schedules/:name/input': { ...scheduled, query: { tenant: TENANT, sha256: 'a'.repeat(64) }, status: 404 },
  'POST /api/schedules/:name/run': scheduled,
  'POST /api/schedules/:name/pause': scheduled,
  'POST /api/schedules/:name/resume': scheduled,
  'DELETE /api/schedules/:name': scheduled,
  'GET /api/deployments': { access: 'namedTenant', query: { tenant: TENANT } },
  'PUT /api/deployments/:name': { ...deployed, body: the.deploymentVersion },
  'GET /api/deployments/:name': { ...deployed, access: 'namedTenant' },
  'GET /api/deployments/:name/options': deployed,
  'DELETE /api/deployments/:name': deployed,
  'POST /api/deployments/:name/rollback': { ...deployed, body: { version: 1 }, status: 409 },
  'GET /api/deployments/:name/logs': { ...deployed, query: { tenant: TENANT, after: '0' } },
  'GET /api/deployments/:name/set-aside': { ...deployed, query: { tenant: TENANT, after: '0' } },
  'PUT /api/deployments/:name/limits': { ...deployed, access: 'admin', body: { entities: 1_000, bytes: null } },
  'PUT /api/deployments/:name/retry': deployed,
  'PUT /api/deployments/:name/retry/:number': { ...deployed, query: { tenant: TENANT, force: 'true' }, status: 404 },
  'DELETE /api/deployments/:name/set-aside/:number': { ...deployed, status: 404 },
  'GET /api/deployments/:name/entities': { ...deployed, query: { tenant: TENANT, kind: 'cart', prefix: 'a', afterKind: 'cart', afterId: 'a', limit: '10' } },
  'GET /api/deployments/:name/entities/:kind/:id': { ...deployed, status: 404 },
  'GET /api/deployments/:name/entities/:kind/:id/watch': { ...deployed, query: { tenant: TENANT, format: 'json' }, status: 409 },
  'DELETE /api/deployments/:name/entities/:kind/:id': deployed,
  'POST /api/deployments/:name/:kind/:id': { ...deployed, access: 'namedTenant', body: { calls: [{ message: 'add', payload: 1, key: 'k' }], timeoutMs: 1 }, status: 409 },
  'POST /api/deployments/:name/:kind/:id/:message': { ...deployed, access: 'namedTenant', body: { payload: 1, timeoutMs: 1 }, status: 409 },

  'GET /api/storage': { access: 'anyKey', query: { tenant: TENANT } },
  'DELETE /api/storage/uploads': { access: 'namedTenant', query: { tenant: TENANT } },
  'GET /api/notices': { access: 'namedTenant', query: { tenant: TENANT, limit: '100' } },
  'GET /api/notices/secret': { access: 'namedTenant', query: { tenant: TENANT } },
  'POST /api/notices/secret': { access: 'namedTenant', query: { tenant: TENANT } },
  'GET /api/secrets': { access: 'namedTenant', query: { tenant: TENANT } },
  'PUT /api/secrets/:name': { access: 'namedTenant', of: () => `TOKEN_${randomUUID().slice(0, 8)}`, body: { value: 'secret value', tenant: TENANT } },
  'DELETE /api/secrets/:name': { access: 'namedWork', of: the.secret, query: { tenant: TENANT, owner: 'a key' } },
  'GET /api/usage': { access: 'anyKey', query: { from: '0', to: '9000000000000' } },
  'GET /api/usage/totals': { access: 'anyKey', query: { by: 'key', from: '0', to: '9000000000000', tenant: TENANT } },
  'GET /api/devices/:id/history': { access: 'anyKey', of: the.worker, query: { offset: '0', limit: '100' } },
  'GET /api/usage/now': { access: 'anyKey', query: { tenant: TENANT } },
  'GET /api/usage/prices': { access: 'anyKey' },
  'PUT /api/usage/prices': { access: 'admin', body: { currency: 'EUR', coreHour: 0.04, gpuHour: 1, millionPromptTokens: 0.1, millionCompletionTokens: 0.4 } },
  'PATCH /api/usage/prices': { access: 'admin', body: { currency: 'EUR', coreHour: 0.04 } },
  'DELETE /api/usage/prices': { access: 'admin' },
  'GET /api/receipts/:id': { access: 'tenantOrAdmin', of: the.receipt },
  'GET /api/actors': { access: 'admin' },
  'GET /api/actors/summary': { access: 'admin', query: { kind: 'jobs', find: 'job' } },
  'GET /api/actors/examine': { access: 'admin', query: { path: '/jobs' } },

  'OPTIONS /v1/*': { access: 'public', of: () => 'models' },
  'GET /v1/models': { access: 'anyKey', query: { limit: '10' } },
  'GET /v1/models/*': { access: 'anyKey', of: the.servedModel },
  'POST /v1/chat/completions': { access: 'anyKey', body: CHAT },
  'POST /v1/completions': { access: 'anyKey', body: COMPLETION },
  'POST /v1/embeddings': { access: 'anyKey', body: { model: MODEL, input: ['a'], encoding_format: 'float' }, status: 400 },
  'POST /v1/rerank': { access: 'anyKey', body: { model: MODEL, query: 'a', documents: ['a'], top_n: 1 }, status: 400 },
  'POST /v1/score': { access: 'anyKey', body: { model: MODEL, text_1: 'a', text_2: 'a' }, status: 400 },
  'POST /v1/audio/transcriptions': { access: 'anyKey', body: the.audioForm, status: 400 },
  'POST /v1/audio/translations': { access: 'anyKey', body: the.audioForm, status: 400 },
  'POST /v1/tokenize': { access: 'anyKey', body: { model: MODEL, content: 'a', add_special: true }, status: 400 },
  'POST /v1/detokenize': { access: 'anyKey', body: { model: MODEL, tokens: [300] }, status: 400 },
  'POST /v1/apply-template': { access: 'anyKey', body: CHAT, status: 400 },
  'POST /v1/messages': { access: 'anyKey', body: MESSAGE },
  'POST /v1/messages/count_tokens': { access: 'anyKey', body: MESSAGE, status: 400 },
  'OPTIONS /api/*': { access: 'public', of: () => 'chat' },
  'GET /api/version': { access: 'anyKey' },
  'GET /api/tags': { access: 'anyKey' },
  'GET /api/ps': { access: 'anyKey' },
  'POST /api/show': { access: 'anyKey', body: { model: MODEL } },
  'POST /api/pull': { access: 'anyKey', body: { model: MODEL } },
  'POST /api/chat': { access: 'anyKey', body: OLLAMA_CHAT },
  'POST /api/generate': { access: 'anyKey', body: { model: MODEL, prompt: 'a', system: 'b', stream: false, options: { num_predict: 2 } } },
  'POST /api/embed': { access: 'anyKey', body: { model: MODEL, input: ['a'], truncate: true, dimensions: 2 }, status: 400 },
  'POST /api/embeddings': { access: 'anyKey', body: { model: MODEL, prompt: 'a' }, status: 400 },
  'POST /v1/responses': { access: 'anyKey', body: RESPONSE },
  'POST /v1/responses/compact': { access: 'anyKey', body: { model: MODEL, input: 'a' } },
  'POST /v1/responses/input_tokens': { access: 'anyKey', body: RESPONSE, status: 400 },
  'GET /v1/responses/:id': { access: 'ownerOnly', of: the.response, query: { stream: 'false' } },
  'DELETE /v1/responses/:id': { access: 'ownerOnly', of: the.response },
  'GET /v1/streams/:id': { access: 'ownerOnly', of: the.stream, waitsForUnknownIds: true, query: { from: '0' } },
  'POST /v1/files': { access: 'anyKey', body: () => the.fileForm() },
  'GET /v1/files': { access: 'anyKey', query: { limit: '100', order: 'asc', purpose: 'batch', after: 'a' } },
  'GET /v1/files/:id': { access: 'ownerOnly', of: the.file },
  'GET /v1/files/:id/content': { access: 'ownerOnly', of: the.file },
  'DELETE /v1/files/:id': { access: 'ownerOnly', of: the.file },
  'POST /v1/batches': { access: 'ownerOnly', body: the.batchRequest },
  'GET /v1/batches': { access: 'anyKey', query: { limit: '100', after: 'a' } },
  'GET /v1/batches/:id': { access: 'ownerOnly', of: the.batch },
  'POST /v1/batches/revisions': { access: 'anyKey', body: () => ({ requests: [] }) },
  'POST /v1/batches/discard': { access: 'anyKey', body: () => ({ requests: [] }) },
  'POST /v1/batches/:id/cancel': { access: 'ownerOnly', of: the.batch },
};

// prettier-ignore
export const EVENTS: Readonly<Record<string, Row>> = {
  jobs: { access: 'anyKey', body: () => ({ submittedAt: 9_000_000_000_000, id: randomUUID() }) },
  devices: { access: 'anyKey' },
  'devices:unwatch': { access: 'anyKey' },
  map: { access: 'anyKey' },
  'map:unwatch': { access: 'anyKey' },
  submit: { access: 'ownerNeeds', body: submission },
  watch: { access: 'tenantOrAdmin', body: (scene) => ({ job: scene.job.id }) },
  unwatch: { access: 'anyKey', body: (scene) => ({ job: scene.job.id }) },
  shard: { access: 'ownerOrAdmin', body: (scene) => ({ job: scene.job.id, index: 0 }) },
  why: { access: 'ownerOrAdmin', body: (scene) => ({ job: scene.job.id, index: 0 }) },
};
