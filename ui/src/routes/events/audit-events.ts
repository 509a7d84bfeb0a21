import { actText, type AuditAct } from '#contract/api/audit-acts.ts';
import type { Query } from '#sdk/client/api/transport.ts';

import type { GridHttp } from '../../live/grid-http.ts';
import { GridProblem } from '../../live/problem.ts';
import { type CsvColumns, csvTime } from '../../parts/csv.ts';
import { count } from '../../parts/format.ts';

const EXPORT_PAGE = 1_000;
const MAX_EXPORTED = 100_000;

/** The query parameters of `GET /api/events/acts` that select events. */
export interface EventFilter {
  readonly tenant: string;
  readonly key: string;
  readonly target: string;
  readonly action: string;
  readonly find: string;
  readonly kind: string;
  readonly steps: boolean;
  readonly failed: boolean;
  readonly from: number | null;
}

/** Empty fields of the filter are left out. */
export function eventsQuery(filter: EventFilter, limit: number, before: number | null): Query {
  const given = Object.entries({ ...filter, limit, before }).filter(([, value]) => value !== null && value !== '' && value !== false);
  return Object.fromEntries(given) as Query;
}

/**
 * All matching audit events with their descriptions, newest first. It rejects if there are too many, because a cut-off audit log would pass
 * for a complete one.
 */
export async function readAllActs(http: Pick<GridHttp, 'acts'>, filter: EventFilter): Promise<AuditAct[]> {
  const acts: AuditAct[] = [];
  for (let before: number | null = null; ;) {
    const page = await http.acts(eventsQuery(filter, EXPORT_PAGE, before));
    acts.push(...page.acts);
    if (acts.length > MAX_EXPORTED) {
      const message = `More than ${count(MAX_EXPORTED)} events match.`;
      throw new GridProblem({ code: 'TOO_LARGE', message, fix: 'Select a shorter period, or add a filter.' });
    }
    if (page.before === null) return acts;
    before = page.before;
  }
}

export const EVENT_COLUMNS: CsvColumns<AuditAct> = {
  id: ({ event }) => event.id,
  time: ({ event }) => csvTime(event.at),
  tenant: ({ event }) => event.tenant,
  actor: ({ event }) => event.actor,
  key_id: ({ event }) => event.keyId,
  role: ({ event }) => event.role,
  action: ({ event }) => event.action,
  target: ({ event }) => event.target,
  status: ({ event }) => event.status,
  address: ({ event }) => event.address,
  request_id: ({ event }) => event.requestId,
  details: ({ event }) => JSON.stringify(event.details),
  description: (act) => `${act.who} ${actText(act)}`,
};
