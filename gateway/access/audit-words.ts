import { MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
import type { AuditEvent } from '#contract/api/access.ts';
import type { AuditAct } from '#contract/api/audit-acts.ts';
import { TENANT_SETTINGS } from '#contract/api/tenant-policy.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { POOL_SETTINGS } from '#contract/pools/pool-settings.ts';
import { mapSettings } from '#contract/setting.ts';

import { type Phrase, phraseOf } from './audit-phrases.ts';

/** The names that the reader may see, by id. */
export type Names = Readonly<Record<'job' | 'device' | 'key' | 'created', ReadonlyMap<string, string>>>;

const FAILURES: Readonly<Record<number, string>> = {
  400: 'the request was invalid',
  401: 'not authenticated',
  403: 'not allowed',
  404: 'not found',
  409: 'not possible in its current state',
  413: 'too large',
  422: 'the request was invalid',
  429: 'over a limit',
};

/** Labels for settings whose field names do not read well. Null hides a field that the sentence already has, or that is of no use. */
const LABELS: Readonly<Record<string, string | null | undefined>> = {
  ttlSeconds: 'valid for',
  graceSeconds: 'grace period',
  ...mapSettings({ ...TENANT_SETTINGS, ...POOL_SETTINGS, ...MACHINE_SETTINGS }, ({ audit }) => audit),
  system: 'system prompt',
  kvCache: 'KV cache',
  coreHour: 'per core-hour',
  gpuHour: 'per GPU-hour',
  millionPromptTokens: 'per million prompt tokens',
  millionCompletionTokens: 'per million completion tokens',
  size: 'bytes',
  app: 'module',
  notify: 'notices to',
  names: null,
  created: null,
  subject: null,
};

export function describeEvent(event: AuditEvent, names: Names): AuditAct {
  const { action, target, status } = event;
  const phrase = phraseOf(action) ?? { ...UNKNOWN, object: `${action}${target === null ? '' : ' on'}` };
  const name = nameOf(event, phrase, names);
  const isUnnamed = name === null && phrase.names !== undefined;
  // A refused request to create something has no target.
  const object = isUnnamed
    ? phrase.object.replace(/\bthe ((?:enrolment )?\w+)$/, (_all, noun: string) => `${/^[aeiou]/.test(noun) ? 'an' : 'a'} ${noun}`)
    : phrase.object;
  const to = phrase.names === 'job' || phrase.names === 'device' ? phrase.names : null;
  return {
    kind: phrase.kind,
    who: event.actor ?? anonymousActor(action),
    did: `${status < 400 ? phrase.past : `tried to ${phrase.infinitive}`} ${object}`,
    name,
    rest: phrase.rest,
    link: to !== null && target !== null && names[to].has(target) ? { to, id: target } : null,
    details:
      status < 400
        ? settingsText(event, name, names)
        : `${event.details['code'] === 'STORAGE_QUOTA' ? 'over the storage quota' : (FAILURES[status] ?? 'the grid failed')} (${status})`,
    event,
  };
}

const UNKNOWN: Phrase = { kind: 'settings', isStep: false, infinitive: 'use', past: 'used', object: '', rest: '', names: 'target' };

function anonymousActor(action: string): string {
  if (action.startsWith('corpgrid ')) return 'The operator';
  return action.startsWith('POST ') ? 'A machine' : 'The grid';
}

/** The name at the time of the event. Events of 0.5.0 have none. */
function recordedName(details: AuditEvent['details'], id: string): string | undefined {
  return new Map(Object.entries((details['names'] ?? {}) as Record<string, string>)).get(id);
}

function nameOf({ target, details }: AuditEvent, { names: source }: Phrase, names: Names): string | null {
  if (target === null || source === undefined) return null;
  if (source === 'target') return target;
  const given = typeof details['name'] === 'string' ? details['name'] : undefined;
  return (source === 'hash' ? undefined : (recordedName(details, target) ?? given ?? names[source].get(target))) ?? shortId(target);
}

/** Shortens a UUID or a hash. Other text, such as a misspelt name in a refused request, stays whole. */
function shortId(text: string): string {
  return /^[\da-f-]{32,}$/.test(text) ? text.slice(0, 8) : text;
}

function settingsText({ details, tenant }: AuditEvent, name: string | null, names: Names): string {
  function valueText(field: string, value: unknown): string {
    if (Array.isArray(value)) return value.map((one) => valueText(field, one)).join(', ') || 'none';
    if (typeof value === 'boolean') return value ? 'yes' : 'no';
    if (typeof value === 'number' && field === 'storageBytes') return sizeText(value);
    if (typeof value === 'number') return field.endsWith('Seconds') ? secondsText(value) : String(value);
    if (typeof value !== 'string') return 'none';
    return (field.startsWith('device') ? (recordedName(details, value) ?? names.device.get(value)) : undefined) ?? shortId(value);
  }
  const isShownElsewhere = (field: string, value: unknown): boolean =>
    (field === 'name' && value === name) || (field === 'tenant' && value === tenant);
  return Object.entries(details)
    .filter(([field, value]) => LABELS[field] !== null && !isShownElsewhere(field, value))
    .map(
      ([field, value]) =>
        `${LABELS[field] ?? field.replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)}: ${valueText(field, value)}`,
    )
    .join('; ');
}

function secondsText(seconds: number): string {
  const [size, unit] = (
    [
      [86_400, 'd'],
      [3_600, 'h'],
      [60, 'min'],
    ] as const
  ).find(([one]) => seconds >= one && seconds % one === 0) ?? [1, 's'];
  return `${seconds / size} ${unit}`;
}
