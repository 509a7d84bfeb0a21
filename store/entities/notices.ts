import { defineEntity, p } from '@mikro-orm/core';

import type { StoredTarget } from '../notices.ts';

/** A notification of one event to one recipient (`target`). It has a copy of both, so it is delivered even if its job is deleted. */
export const Notice = defineEntity({
  name: 'Notice',
  tableName: 'notices',
  properties: {
    id: p.uuid().primary(),
    tenant: p.text(),
    type: p.text(),
    job: p.uuid().nullable().index('notices_of_job'),
    name: p.text(),
    reason: p.text().nullable(),
    at: p.bigint('number').index('notices_recent'),
    target: p.json<StoredTarget>(),
    attempts: p.integer(),
    nextAt: p.bigint('number').nullable().index('notices_due'),
    error: p.text().nullable(),
    warning: p.text().nullable(),
    schedule: p.text().nullable(),
  },
});
