import type { AuditEvent } from '#contract/api/access.ts';
import { type ActKind, actText, type AuditAct, type AuditActsPage } from '#contract/api/audit-acts.ts';
import { isPrivateJob } from '#contract/jobs/private-job.ts';
import { searchText } from '#contract/search-text.ts';
import type { AuditEventQuery } from '#store/access-log.ts';
import type { Store } from '#store/store.ts';

import { phraseOf } from './audit-phrases.ts';
import { describeEvent, type Names } from './audit-words.ts';

export interface ActsQuery extends AuditEventQuery {
  readonly kind?: ActKind | undefined;
  /** Words that must all occur in the act (an audit event as a sentence), its tenant, target or address, in any letter case. */
  readonly find?: string | undefined;
  /** Whether to include the successful requests that only prepare or complete an act. */
  readonly steps: boolean;
}

type Source = Pick<Store, 'auditEvents' | 'jobNames' | 'listDevices' | 'listApiKeys'>;

/** The sentences are not stored, so a search has to build one for each event. One request reads at most this many events. */
export const MAX_SEARCHED = 10_000;
const EVENTS_PER_PAGE = 1_000;

/** @param reader the tenant whose jobs and keys may be named; undefined for all. A refused request may target another tenant's. */
export async function readActs(
  store: Source,
  { kind, find = '', steps, limit, ...filter }: ActsQuery,
  reader: string | undefined,
): Promise<AuditActsPage> {
  const words = searchText(find).split(/\s+/);
  const [devices, keys] = await Promise.all([store.listDevices(), store.listApiKeys()]);
  const deviceAndKeyNames = {
    device: new Map(devices.map(({ id, name }) => [id, name])),
    key: new Map(keys.filter(({ tenant }) => tenant === (reader ?? tenant)).map(({ id, name }) => [id, name])),
  };
  const acts: AuditAct[] = [];
  let { before } = filter;
  for (let searched = 0; searched < MAX_SEARCHED; searched += EVENTS_PER_PAGE) {
    const events = await store.auditEvents({ ...filter, before, limit: EVENTS_PER_PAGE });
    const wanted = events.filter(({ action, status }) => {
      const { isStep = false, kind: own = 'settings' } = phraseOf(action) ?? {};
      return own === (kind ?? own) && (steps || !isStep || status >= 400);
    });
    // One more than the limit shows whether there are older acts.
    const described = find === '' ? wanted.slice(0, limit + 1 - acts.length) : wanted;
    const names = { ...deviceAndKeyNames, ...(await namesOf(store, described, reader)) };
    acts.push(...described.map((event) => describeEvent(event, names)).filter((act) => matches(act, words)));
    if (acts.length > limit) return { acts: acts.slice(0, limit), before: acts[limit - 1]?.event.id ?? null };
    if (events.length < EVENTS_PER_PAGE) return { acts, before: null };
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
  const text = searchText([act.who, actText(act), act.details, tenant, target, address].join(' '));
  return words.every((word) => text.includes(word));
}
