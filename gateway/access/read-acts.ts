import type { AuditEvent } from '#contract/api/access.ts';
import { type ActKind, actText, type AuditAct, type AuditActsPage } from '#contract/api/audit-acts.ts';
import { isPrivateJob } from '#contract/jobs/private-job.ts';
import type { AuditEventQuery } from '#store/access-log.ts';
import type { Store } from '#store/store.ts';

import { phraseOf } from './audit-phrases.ts';
import { describeEvent, type Names } from './audit-words.ts';

export interface ActsQuery extends AuditEventQuery {
  readonly kind?: ActKind | undefined;
  /** Words that must all occur in the act, its tenant, target or address, in any case. */
  readonly find?: string | undefined;
  /** Whether to include the successful requests that only prepare or complete an act. */
  readonly steps: boolean;
}

type Source = Pick<Store, 'auditEvents' | 'jobNames' | 'listDevices' | 'listApiKeys'>;

/** The words are not stored, so a search describes event after event. One request reads at most this many. */
export const MAX_SEARCHED = 10_000;
const PAGE = 1_000;

/** @param reader the tenant whose jobs and keys may be named; undefined for all. A refused request can have any target. */
export async function readActs(
  store: Source,
  { kind, find = '', steps, limit, ...filter }: ActsQuery,
  reader: string | undefined,
): Promise<AuditActsPage> {
  const words = find.toLowerCase().split(/\s+/);
  const [devices, keys] = await Promise.all([store.listDevices(), store.listApiKeys()]);
  const lasting = {
    device: new Map(devices.map(({ id, name }) => [id, name])),
    key: new Map(keys.filter(({ tenant }) => tenant === (reader ?? tenant)).map(({ id, name }) => [id, name])),
  };
  const acts: AuditAct[] = [];
  let { before } = filter;
  for (let searched = 0; searched < MAX_SEARCHED; searched += PAGE) {
    const events = await store.auditEvents({ ...filter, before, limit: PAGE });
    const wanted = events.filter(({ action, status }) => {
      const { isStep = false, kind: own = 'settings' } = phraseOf(action) ?? {};
      return own === (kind ?? own) && (steps || !isStep || status >= 400);
    });
    // One more than the limit shows whether there are older acts.
    const described = find === '' ? wanted.slice(0, limit + 1 - acts.length) : wanted;
    const names = { ...lasting, ...(await namesOf(store, described, reader)) };
    acts.push(...described.map((event) => describeEvent(event, names)).filter((act) => matches(act, words)));
    if (acts.length > limit) return { acts: acts.slice(0, limit), before: acts[limit - 1]?.event.id ?? null };
    if (events.length < PAGE) return { acts, before: null };
    before = events.at(-1)?.id;
  }
  return { acts, before: before ?? null };
}

async function namesOf(store: Source, events: readonly AuditEvent[], reader: string | undefined): Promise<Pick<Names, 'job' | 'created'>> {
  const naming = (source: keyof Names): AuditEvent[] => events.filter(({ action }) => phraseOf(action)?.names === source);
  const created = new Map<string, string>();
  for (const { id, target, status, details } of naming('created')) {
    if (target === null || status >= 400 || 'name' in details) continue;
    const [earlier] = await store.auditEvents({ tenant: reader, target, before: id, limit: 1 });
    if (typeof earlier?.details['name'] === 'string') created.set(target, earlier.details['name']);
  }
  const jobs = naming('job').flatMap(({ target }) => (target === null || isPrivateJob(target.toLowerCase()) ? [] : target));
  return { job: await store.jobNames(jobs, reader ?? null), created };
}

function matches(act: AuditAct, words: readonly string[]): boolean {
  const { tenant, target, address } = act.event;
  const text = [act.who, actText(act), act.details, tenant, target, address].join(' ').toLowerCase();
  return words.every((word) => text.includes(word));
}
