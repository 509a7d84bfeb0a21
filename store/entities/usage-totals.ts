import { defineEntity, p } from '@mikro-orm/core';

import type { Prices } from '#contract/api/usage-totals.ts';

/** Usage that is not in the totals yet: the time of a job's attempts, or the tokens of a model. Writers only append, so they never wait. */
export const UsageEntry = defineEntity({
  name: 'UsageEntry',
  tableName: 'usage_entries',
  properties: {
    id: p.bigint('number').primary().generated('identity'),
    at: p.bigint('number'),
    device: p.text().nullable(),
    job: p.uuid().fieldName('job_id').nullable(),
    shards: p.double().default(0),
    usedMs: p.double().default(0),
    /** Run time that an interruption has wasted. */
    lostMs: p.double().default(0),
    /** `tenant`, `apiKey` and `model` are null in the entry of a job. */
    tenant: p.text().nullable(),
    apiKey: p.text().nullable(),
    model: p.text().nullable(),
    requests: p.double().default(0),
    promptTokens: p.double().default(0),
    completionTokens: p.double().default(0),
  },
});

const amounts = () => ({
  shards: p.double(),
  coreSeconds: p.double(),
  gpuSeconds: p.double(),
  lostCoreSeconds: p.double(),
  lostGpuSeconds: p.double(),
  requests: p.double(),
  promptTokens: p.double(),
  completionTokens: p.double(),
});

/** A tenant's usage in one day or month (UTC), by key, by pool and by device. */
export const UsageTotal = defineEntity({
  name: 'UsageTotal',
  tableName: 'usage_totals',
  properties: {
    /** `key`, `pool` or `device`. */
    dimension: p.text().primary(),
    /** `day` or `month`. */
    step: p.text().primary(),
    start: p.bigint('number').primary(),
    tenant: p.text().primary(),
    /** The name of the key or pool, or the id of the device; empty for none. */
    name: p.text().primary(),
    ...amounts(),
  },
});

/** What a device did on one day for one job, or with one model for one key. */
export const DeviceWork = defineEntity({
  name: 'DeviceWork',
  tableName: 'device_work',
  properties: {
    device: p.text().primary(),
    day: p.bigint('number').primary(),
    tenant: p.text().primary(),
    keyName: p.text().primary(),
    /** `job` is empty for work with a model, and `model` for work on a job. */
    job: p.text().primary(),
    model: p.text().primary(),
    lastAt: p.bigint('number'),
    ...amounts(),
  },
  indexes: [{ name: 'device_work_age', properties: ['day'] }],
});

/** At most one row: the prices that an admin has set. */
export const UsagePrices = defineEntity({
  name: 'UsagePrices',
  tableName: 'usage_prices',
  properties: { id: p.smallint().primary().autoincrement(false), prices: p.json<Prices>() },
  checks: [{ name: 'usage_prices_id_check', expression: 'id = 1' }],
});
