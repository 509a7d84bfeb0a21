import type { ActKind } from '#contract/api/audit-acts.ts';

/**
 * The words for each audited action. A phrase starts with its verb as `infinitive/past`. `{…}` stands for the name of the event's target,
 * and says where to look it up: a `job`, `device` or `key`; `created` for the name in the event that created it; `hash`; or the `target` itself.
 */
// prettier-ignore
const PHRASES: Readonly<Record<ActKind, Readonly<Record<string, string>>>> = {
  jobs: {
    'POST /api/jobs': 'submit/submitted the job {job}',
    'socket submit': 'submit/submitted the job {job}',
    'POST /api/jobs/:id/pause': 'pause/paused the job {job}',
    'POST /api/jobs/:id/resume': 'resume/resumed the job {job}',
    'POST /api/jobs/:id/cancel': 'cancel/cancelled the job {job}',
    'POST /api/jobs/:id/retry': 'retry/retried the job {job}',
    'PUT /api/jobs/:id/priority': 'change/changed the priority of the job {job}',
    'POST /api/jobs/:id/shards/:index/restart': 'restart/restarted a shard of the job {job}',
    'POST /api/jobs/:id/close': 'close/closed the open job {job}',
    'POST /api/jobs/:id/shards/:index/stop': 'stop/stopped a shard of the open job {job}',
    'POST /api/jobs/:id/exec': 'enter/entered a shard of the job {job}',
    'POST /api/jobs/:id/export': 'write/wrote the results of the job {job} to a bucket',
    'POST /api/jobs/:id/calls/:call/stop': 'stop/stopped a call of the open job {job}',
    'POST /api/jobs/:id/erase': 'order/ordered the erasure of the job {job} from its devices',
    'DELETE /api/jobs/:id': 'delete/deleted the job {job}',
    'retention deleted job': 'delete/deleted the job {job} at the end of its retention period',
    'erasure confirmed': 'finish/finished the erasure of {job} from all devices',
    'POST /api/objects': 'start/started the upload of the file {hash}',
    'PUT /api/objects/:sha256': 'upload/uploaded the file {hash}',
    'POST /api/environments': 'request/requested the environment {hash}',
    'DELETE /api/environments/:id': 'delete/deleted the environment {hash}',
    'PUT /api/schedules/:name': 'set/set the schedule {target}',
    'POST /api/schedules/:name/run': 'run/ran the schedule {target}',
    'POST /api/schedules/:name/pause': 'pause/paused the schedule {target}',
    'POST /api/schedules/:name/resume': 'resume/resumed the schedule {target}',
    'DELETE /api/schedules/:name': 'delete/deleted the schedule {target}',
    'PUT /api/deployments/:name': 'deploy/deployed a version of {target}',
    'POST /api/deployments/:name/rollback': 'roll/rolled back the deployment {target}',
    'DELETE /api/deployments/:name': 'delete/deleted the deployment {target}',
    'DELETE /api/deployments/:name/entities/:kind/:id': 'delete/deleted an entity of the deployment {target}',
    'PUT /api/deployments/:name/limits': 'set/set the limits of the deployment {target}',
    'PUT /api/deployments/:name/retry': 'retry/retried the messages that were set aside in the deployment {target}',
    'PUT /api/deployments/:name/retry/:number': 'retry/retried a message of the deployment {target}',
    'DELETE /api/deployments/:name/set-aside/:number': 'delete/deleted a message of the deployment {target}',
  },
  devices: {
    'POST /api/enrol': 'join/joined the grid as the device {device}',
    'POST /api/rotate': 'replace/replaced the key of the device {device}',
    'PUT /api/devices/:id': 'change/changed the device {device}',
    'POST /api/devices/:id/drain': 'drain/drained the device {device}',
    'POST /api/devices/:id/undrain': 'resume/resumed work on the device {device}',
    'POST /api/devices/:id/update': 'start/started an update of the device {device}',
    'POST /api/devices/:id/pardon': 'end/ended a quarantine of the device {device}',
    'POST /api/devices/:id/revoke': 'revoke/revoked the device {device}',
    'PUT /api/builders/:id': 'make/made the device {device} a builder',
    'DELETE /api/builders/:id': 'remove/removed the device {device} from the builders',
    'POST /api/pools': 'create/created the pool {target}',
    'PUT /api/pools/:name': 'change/changed the pool {target}',
    'DELETE /api/pools/:name': 'delete/deleted the pool {target}',
    'POST /api/pools/:name/add': 'add/added devices to the pool {target}',
    'POST /api/pools/:name/remove': 'remove/removed devices from the pool {target}',
  },
  models: {
    'POST /api/models': 'add/added the model {target}',
    'POST /api/models/parts': 'add/added the model {created}',
    'POST /api/models/pull': 'pull/pulled the model {created}',
    'POST /api/models/preview': 'check/checked where a model would fit',
    'POST /api/models/pulls/:id/cancel': 'cancel/cancelled the pull of the model {created}',
    'DELETE /api/models/:name': 'remove/removed the model {target}',
    'PUT /api/models/:name/settings': 'change/changed the settings of the model {target}',
    'POST /api/models/:name/load': 'load/loaded the model {target}',
    'POST /api/models/:name/unload': 'unload/unloaded the model {target}',
    'POST /v1/files': 'upload/uploaded the file {target}',
    'DELETE /v1/files/:id': 'delete/deleted the file {target}',
    'POST /v1/batches': 'start/started the batch {target}',
    'POST /v1/batches/:id/cancel': 'cancel/cancelled the batch {target}',
    'DELETE /v1/responses/:id': 'delete/deleted the stored response {target}',
  },
  access: {
    'corpgrid up': 'create/created the key {key} with corpgrid up',
    'corpgrid keys recover': 'create/created the key {key} with corpgrid keys recover',
    'POST /api/keys': 'create/created the key {key}',
    'POST /api/keys/:id/revoke': 'revoke/revoked the key {key}',
    'PUT /api/keys/:id/limits': 'set/set the limits of the key {key}',
    'POST /api/tokens': 'create/created the enrolment token {created}',
    'POST /api/tokens/:id/revoke': 'revoke/revoked the enrolment token {created}',
    'POST /api/sign-in/links': 'create/created a sign-in link',
    'POST /api/sign-in': 'sign/signed in with a link',
    'POST /api/sign-in/oidc': 'sign/signed in with single sign-on',
    'POST /api/sign-in/oidc/cli': 'approve/approved a sign-in of the CLI',
    'POST /api/sign-in/cli': 'sign/signed in to the CLI with single sign-on',
    'POST /api/sign-out': 'sign/signed out',
    'POST /api/notices/secret': 'replace/replaced the secret that signs webhooks',
    'PUT /api/secrets/:name': 'set/set the secret {target}',
    'DELETE /api/secrets/:name': 'delete/deleted the secret {target}',
  },
  settings: {
    'PUT /api/tenants/:name': 'change/changed the tenant {target}',
    'DELETE /api/storage/uploads': 'discard/discarded the unused uploads',
    'PUT /api/usage/prices': 'set/set the prices',
    'DELETE /api/usage/prices': 'remove/removed the prices',
    'POST /api/objects/sweep': 'run/ran the retention sweep',
    'POST /api/objects/verify': 'verify/verified the stored objects',
  },
};

/** Requests that prepare or complete another act. They are left out if they succeed. */
const STEPS = new Set([
  'POST /api/objects',
  'PUT /api/objects/:sha256',
  'POST /api/jobs/:id/close',
  'POST /api/models/preview',
  'POST /api/sign-in/oidc/cli',
]);

export interface Phrase {
  readonly kind: ActKind;
  readonly isStep: boolean;
  readonly infinitive: string;
  readonly past: string;
  /** The words before and after the name. */
  readonly object: string;
  readonly rest: string;
  readonly names: 'job' | 'device' | 'key' | 'created' | 'hash' | 'target' | undefined;
}

const PARSED = new Map(
  Object.entries(PHRASES).flatMap(([kind, phrases]) =>
    Object.entries(phrases).map(([action, text]) => {
      const [, infinitive = '', past = '', object = '', names, rest = ''] = /^(\w+)\/(\w+) (.*?)(?: \{(\w+)\} ?(.*))?$/.exec(text) ?? [];
      return [action, { kind, isStep: STEPS.has(action), infinitive, past, object, rest, names } as Phrase] as const;
    }),
  ),
);

/** Undefined for an action that this release does not know. */
export function phraseOf(action: string): Phrase | undefined {
  return PARSED.get(action);
}
