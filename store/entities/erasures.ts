import { defineEntity, p } from '@mikro-orm/core';

import type { DataScope } from '#contract/agent/erasure-link.ts';

/** An order to erase data from machines. It outlives its job. */
export const Erasure = defineEntity({
  name: 'Erasure',
  tableName: 'erasures',
  properties: {
    /** The id of the job whose data is erased. An order with a `scope` (a tenant and its pools) has an id of its own. */
    id: p.text().primary(),
    tenant: p.text(),
    reason: p.text(),
    /** Not `jsonb`, which rejects some valid JSON strings that an agent could send. */
    scope: p.json<DataScope>().columnType('json').nullable(),
    orderedAt: p.bigint('number'),
  },
  indexes: [
    { name: 'erasures_recent', properties: ['orderedAt'] },
    { name: 'erasures_of_tenant', properties: ['tenant', 'orderedAt'] },
  ],
});

/** A machine that held the data of an erasure. */
export const ErasureDevice = defineEntity({
  name: 'ErasureDevice',
  tableName: 'erasure_devices',
  properties: { erasure: p.text().primary(), device: p.text().primary(), confirmedAt: p.bigint('number').nullable() },
  indexes: [{ name: 'erasure_devices_open', properties: ['device'], where: 'confirmed_at is null' }],
});

/** A device that has fetched an object of a job for its peers. The job's erasure concerns it, although it may have had no lease. */
export const SeededJob = defineEntity({
  name: 'SeededJob',
  tableName: 'seeded_jobs',
  properties: { jobId: p.uuid().primary(), device: p.text().primary() },
});
