import type { AuditEvent } from '#contract/api/access.ts';
import type { Query } from '#sdk/client/api/transport.ts';

import type { GridHttp } from '../../live/grid-http.ts';
import { GridProblem } from '../../live/problem.ts';
import { type CsvColumns, csvTime } from '../../parts/csv.ts';
import { count } from '../../parts/format.ts';

const EXPORT_PAGE = 1_000;
const MAX_EXPORTED = 100_000;

/** The query parameters of `GET /api/events` that select events. */
export interface EventFilter {
  readonly tenant: string;
  readonly key: string;
  readonly target: string;
  readonly action: string;
  readonly failed: boolean;
  readonly from: number | null;
}

/** Empty fields of the filter are left out. */
export function eventsQuery(filter: EventFilter, limit: number, before: number | null): Query {
  const given = Object.entries({ ...filter, limit, before }).filter(([, value]) => value !== null && value !== '' && value !== false);
  return Object.fromEntries(given) as Query;
}

/** All matching events, newest first. It rejects if there are too many, because a cut-off audit log would pass for a complete one. */
export async function readAllEvents(http: Pick<GridHttp, 'events'>, filter: EventFilter): Promise<AuditEvent[]> {
  const events: AuditEvent[] = [];
  for (;;) {
    const page = await http.events(eventsQuery(filter, EXPORT_PAGE, events.at(-1)?.id ?? null));
    events.push(...page);
    if (events.length > MAX_EXPORTED) {
      const message = `More than ${count(MAX_EXPORTED)} events match.`;
      throw new GridProblem({ code: 'TOO_LARGE', message, fix: 'Select a shorter period, or add a filter.' });
    }
    if (page.length < EXPORT_PAGE) return events;
  }
}

export const EVENT_COLUMNS: CsvColumns<AuditEvent> = {
  id: (event) => event.id,
  time: (event) => csvTime(event.at),
  tenant: (event) => event.tenant,
  actor: (event) => event.actor,
  key_id: (event) => event.keyId,
  role: (event) => event.role,
  action: (event) => event.action,
  target: (event) => event.target,
  status: (event) => event.status,
  address: (event) => event.address,
  request_id: (event) => event.requestId,
  details: (event) => JSON.stringify(event.details),
};
