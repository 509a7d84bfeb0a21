import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { PERSON_SETTINGS } from '#contract/api/job-limits.ts';
import { type NoticeTarget, targetsText } from '#contract/api/notices.ts';
import { TENANT_SETTINGS } from '#contract/api/tenant-policy.ts';
import { isPrivateJob } from '#contract/jobs/private-job.ts';
import { isListEdit } from '#contract/list-change.ts';
import { POOL_SETTINGS } from '#contract/pools/pool-settings.ts';
import type { NewAuditEvent } from '#store/access-log.ts';

import { phraseOf } from './audit-phrases.ts';

/** A request or socket event that was answered. */
export interface AnsweredRequest {
  readonly action: string;
  readonly requestId: string;
  readonly address: string | undefined;
  /** Undefined for a request that takes no key. */
  readonly by: Principal | undefined;
  /** The first path parameter. */
  readonly parameter?: string | undefined;
  /** The tenant that the resource in the path belongs to, if that is known. */
  readonly owner?: string | undefined;
  /** The names that the jobs, devices and keys of the request had before it, by id. */
  readonly names?: Readonly<Record<string, string>> | undefined;
  readonly body: unknown;
  readonly status: number;
  readonly response: unknown;
  /** The caller's identity, as established by a route that takes no key. */
  readonly identity?: { readonly name: string; readonly subject?: string } | undefined;
}

/** The only fields of a request body that are recorded. A field that may hold a secret, a URL or user content must not be added. */
const RECORDED_FIELDS = [
  'name',
  'tenant',
  'role',
  'models',
  'ttlSeconds',
  'uses',
  'owner',
  'temporary',
  'pool',
  'trusted',
  'restore',
  'priority',
  'requestsPerMinute',
  'tokensPerMinute',
  'monthlyTokens',
  'device',
  'app',
  'graceSeconds',
  'dryRun',
  'quarantine',
  'size',
  'aliases',
  'contextSize',
  'sequences',
  'kvCache',
  'keepLoaded',
  'minReplicas',
  'fallback',
  'drafts',
  'trustedOnly',
  'sites',
  'split',
  'pools',
  'tenants',
  'devices',
  'cron',
  'timeZone',
  'missed',
  'overlap',
  'keep',
  'currency',
  'coreHour',
  'gpuHour',
  'millionPromptTokens',
  'millionCompletionTokens',
  'count',
  'allTenants',
  'shared',
  'builder',
  'truncate',
  'effort',
  'kind',
  'entities',
  'bytes',
  ...Object.keys(PERSON_SETTINGS),
  ...Object.keys(TENANT_SETTINGS),
  ...Object.keys(POOL_SETTINGS),
];
/** Settings with user content, of which only the name is recorded. */
const NAMED_FIELDS = ['system', 'template', 'templateVariables', 'jobs'];
/** The most items of a list that is recorded. */
export const MAX_LISTED = 100;
const MAX_TEXT_LENGTH = 200;
/** A user may paste a key, token or code where its id belongs. */
const SECRET = /(cg_[0-9A-Za-z]{16}_|cg[tsl]_(?:tmp_)?)[0-9A-Za-z]{16,}/g;

/** The entry of the audit log, without its time. */
export function auditEntry(answered: AnsweredRequest): Omit<NewAuditEvent, 'at'> {
  const { action, requestId, by, parameter, status, identity } = answered;
  // The body of a refused request was not validated.
  const [body, response] = status < 400 ? [fieldsOf(answered.body), fieldsOf(answered.response)] : [{}, {}];
  const target = [parameter, response['id'], response['device'], response['name'], body['sha256']].find((id) => typeof id === 'string');
  const settings: (readonly [string, unknown])[] = RECORDED_FIELDS.flatMap((field) =>
    isSetting(body[field]) ? [[field, redactValue(body[field])] as const] : [],
  );
  // The limits of a pool and a model's sampling are recorded as settings of their own.
  const isOfSettings = /^PUT \/api\/(models|schedules)\/:name\/settings$/.test(action);
  const nested = action === 'PUT /api/pools/:name' ? body['limits'] : isOfSettings && body['sampling'];
  for (const [field, value] of Object.entries(fieldsOf(nested))) settings.push([field, redactValue(value)]);
  for (const field of isOfSettings ? NAMED_FIELDS : []) if (body[field] !== undefined) settings.push([field, 'changed']);
  if (action === 'POST /api/jobs/:id/publish' && status < 400) settings.push(['ports', String(body['ports'])]);
  if (/^POST \/api\/jobs\/:id\/(exec|publish)$/.test(action) && status < 400)
    settings.push(['shard', response['shard']], ['device', response['deviceName']]);
  if (action === 'POST /api/old-jobs/delete' && status < 400)
    settings.push(['jobs', response['jobs']], ['finishedBefore', new Date(Number(body['finishedBefore'])).toISOString()]);
  if (action === 'POST /api/tenants/:name/hand-over' && status < 400)
    settings.push(['from', redactValue(body['from'])], ['to', redactValue(body['to'])]);
  // The response has only the host of a webhook.
  if (action === 'PUT /api/tenants/:name' && body['notify'] !== undefined)
    settings.push(['notify', redactText(targetsText(response['notify'] as NoticeTarget[] | undefined)) || null]);
  if (fieldsOf(answered.response)['code'] === 'STORAGE_QUOTA' && status >= 400) settings.push(['code', 'STORAGE_QUOTA']);
  const names = { ...answered.names };
  if (
    phraseOf(action)?.names === 'job' &&
    target !== undefined &&
    !isPrivateJob(target.toLowerCase()) &&
    typeof response['name'] === 'string'
  )
    names[target] ??= response['name'];
  if (Object.keys(names).length > 0)
    settings.push(['names', Object.fromEntries(Object.entries(names).map(([id, name]) => [id, redactText(name)]))]);
  const release = fieldsOf(body['package'])['sha256'];
  return {
    tenant: tenantOf(answered, response),
    keyId: by?.keyId ?? null,
    actor: by?.name ?? identity?.name ?? null,
    role: by?.role ?? null,
    action,
    target: target === undefined ? null : redactText(target),
    status,
    address: answered.address ?? null,
    requestId,
    details: {
      ...Object.fromEntries(settings),
      ...(typeof release === 'string' && { release: redactText(release) }),
      ...(typeof response['id'] === 'string' && response['id'] !== target && { created: redactText(response['id']) }),
      ...(identity?.subject !== undefined && { subject: redactText(identity.subject) }),
    },
  };
}

/** An admin's action belongs to the tenant that it affects, and otherwise to the grid. */
function tenantOf({ by, action, owner }: AnsweredRequest, response: Fields): string | null {
  if (by !== undefined && (by.role !== 'admin' || action.includes(' /v1/'))) return by.tenant;
  return owner ?? (typeof response['tenant'] === 'string' ? response['tenant'] : null);
}

type Fields = Readonly<Record<string, unknown>>;

function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {};
}

function isSetting(value: unknown): boolean {
  if (isListEdit(value)) return isSetting(value.add) && isSetting(value.remove);
  if (Array.isArray(value)) return value.length <= MAX_LISTED && value.every((item) => typeof item === 'string');
  return value === null || ['string', 'number', 'boolean'].includes(typeof value);
}

function redactValue(value: unknown): unknown {
  if (isListEdit(value)) return [...value.add.map((item) => `+${item}`), ...value.remove.map((item) => `−${item}`)].map(redactValue);
  if (Array.isArray(value)) return value.map(redactValue);
  return typeof value === 'string' ? redactText(value) : value;
}

function redactText(text: string): string {
  return text.replaceAll(SECRET, '$1…').slice(0, MAX_TEXT_LENGTH);
}
