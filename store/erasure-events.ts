import { isPrivateJob } from '#contract/jobs/private-job.ts';

import type { NewAuditEvent } from './access-log.ts';
import type { ErasureRow } from './erasures.ts';

/** The audit events that no request causes. Their request ids are derived, so that each is stored once, whichever coordinator writes it. */

const BY_THE_GRID = { keyId: null, actor: null, role: null, address: null, status: 200 } as const;

export function retentionEvent({ id, tenant, name }: Readonly<Record<'id' | 'tenant' | 'name', string>>, at: number): NewAuditEvent {
  const details = isPrivateJob(id) ? {} : { names: { [id]: name } };
  return { ...BY_THE_GRID, at, tenant, action: 'retention deleted job', target: id, requestId: `retention-${id}-${at}`, details };
}

/** One event for the whole erasure, because one for each machine would soon push all others out of the log. */
export function erasedEvent({ id, tenant, reason, orderedAt, confirmed }: Omit<ErasureRow, 'open'>, at: number): NewAuditEvent {
  const requestId = `erasure-${id}-${orderedAt}`;
  const details = { reason, machines: confirmed };
  return { ...BY_THE_GRID, at, tenant: tenant || null, action: 'erasure confirmed', target: id, requestId, details };
}
