import { defineEntity, p } from '@mikro-orm/core';

/** The bytes of a tenant's counted jobs, objects, batches and completions, by kind. */
export const StorageTotals = defineEntity({
  name: 'StorageTotals',
  tableName: 'storage_totals',
  properties: {
    tenant: p.text().primary(),
    inputs: p.bigint('number').defaultRaw('0'),
    outputs: p.bigint('number').defaultRaw('0'),
    logs: p.bigint('number').defaultRaw('0'),
    files: p.bigint('number').defaultRaw('0'),
    /** The completions up to this time are counted. */
    answersUntil: p.bigint('number').defaultRaw('-1'),
  },
});
