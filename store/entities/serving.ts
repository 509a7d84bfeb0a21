import { defineEntity, p } from '@mikro-orm/core';

/** Model files that devices have offered. Several files can have the same name. */
export const Model = defineEntity({
  name: 'Model',
  tableName: 'models',
  properties: {
    name: p.text().primary(),
    sha256: p.text().primary(),
    size: p.bigint('number'),
    contextSize: p.integer(),
    firstSeenAt: p.bigint('number').nullable(),
  },
});

/** Model files that the grid stores and that devices can download. */
export const StoredModel = defineEntity({
  name: 'StoredModel',
  tableName: 'stored_models',
  properties: {
    name: p.text().primary(),
    sha256: p.text(),
    size: p.bigint('number'),
    /** The object that holds the SHA-256 of each chunk. */
    chunks: p.text(),
    header: p.json(),
    /** An adapter's file, its chunks and its scale. */
    adapter: p.json().nullable(),
    /** The file with which the model reads images, and its chunks. */
    projector: p.json().nullable(),
    /** The object with the hashes of its ranges, once it has been split. */
    rangeTable: p.text().nullable(),
    /** The results of the model's test run on a device. */
    trial: p.json().nullable(),
    contextSize: p.integer(),
    source: p.text(),
    createdAt: p.bigint('number'),
  },
});

/** What administrators have set for a model, by its name. */
export const ModelSetting = defineEntity({
  name: 'ModelSetting',
  tableName: 'model_settings',
  properties: {
    name: p.text().primary(),
    settings: p.json(),
  },
});

/** A model whose server the grid starts on demand. */
export const ModelServer = defineEntity({
  name: 'ModelServer',
  tableName: 'model_servers',
  properties: {
    name: p.text().primary(),
    server: p.json(),
  },
});

/** Token usage. Each completion is counted once. */
export const Usage = defineEntity({
  name: 'Usage',
  tableName: 'usage',
  properties: {
    id: p.text().primary(),
    tenant: p.text(),
    apiKey: p.text(),
    model: p.text(),
    device: p.text().nullable(),
    /** The number of requests merged into this row, which has the id and the time of the first. */
    requests: p.integer().default(1),
    promptTokens: p.integer(),
    completionTokens: p.integer(),
    outcome: p.text(),
    at: p.bigint('number'),
  },
  indexes: [
    { name: 'usage_of_tenant', properties: ['tenant', 'at'] },
    { name: 'usage_of_key', properties: ['apiKey', 'at'] },
  ],
  triggers: (['insert', 'update', 'delete'] as const).map((event) => {
    const rows = `${event === 'delete' ? '' : 'new table as added'} ${event === 'insert' ? '' : 'old table as removed'}`;
    const expression = `create trigger usage_${event} after ${event} on usage referencing ${rows} execute function sum_usage_days()`;
    return { name: `usage_${event}`, timing: 'after' as const, events: [event], expression };
  }),
});

/** The sums of the rows of `usage` for one day (UTC). Triggers on that table maintain them. */
export const UsageDay = defineEntity({
  name: 'UsageDay',
  tableName: 'usage_days',
  properties: {
    tenant: p.text().primary(),
    apiKey: p.text().primary(),
    day: p.bigint('number').primary(),
    model: p.text().primary(),
    records: p.bigint('number'),
    requests: p.bigint('number'),
    promptTokens: p.bigint('number'),
    completionTokens: p.bigint('number'),
  },
  indexes: [{ name: 'usage_days_empty', properties: ['day'], where: 'records = 0' }],
});

/** Signed completions. `statement` and `finding` are JSON text, because they are only returned with a receipt and never searched. */
export const Answer = defineEntity({
  name: 'Answer',
  tableName: 'answers',
  properties: {
    id: p.text().primary(),
    tenant: p.text(),
    modelName: p.text(),
    device: p.text(),
    publicKey: p.text(),
    statement: p.text(),
    signature: p.text(),
    at: p.bigint('number'),
    finding: p.text().nullable(),
  },
  indexes: [
    { name: 'answers_by_time', properties: ['tenant', 'at'] },

    { name: 'answers_audited', properties: ['at'], where: 'finding is not null' },
  ],
});

/** The rate limits of an API key; null for no limit. A key without a row has no limits. */
export const ApiKeyLimits = defineEntity({
  name: 'ApiKeyLimits',
  tableName: 'api_key_limits',
  properties: {
    key: p.text().primary(),
    requestsPerMinute: p.integer().nullable(),
    tokensPerMinute: p.integer().nullable(),
    monthlyTokens: p.bigint('number').nullable(),
  },
});

/** Files of the OpenAI API. Their contents are stored as objects. */
export const ApiFile = defineEntity({
  name: 'ApiFile',
  tableName: 'api_files',
  properties: {
    id: p.text().primary(),
    tenant: p.text(),
    apiKey: p.text().nullable(),
    owner: p.text().nullable(),
    purpose: p.text(),
    filename: p.text(),
    sha256: p.text(),
    size: p.bigint('number'),
    createdAt: p.bigint('number'),
  },
  indexes: [{ name: 'api_files_of_tenant', properties: ['tenant', 'createdAt'] }],
});

/** Batches of the OpenAI API. `body` is the JSON that the client sees, and `open` is true while the batch is being processed. */
export const Batch = defineEntity({
  name: 'Batch',
  tableName: 'batches',
  properties: {
    id: p.text().primary(),
    tenant: p.text(),
    apiKey: p.text(),
    owner: p.text().nullable(),
    open: p.boolean(),
    body: p.text(),
    createdAt: p.bigint('number'),
    /** The coordinator that processes the batch. Another one may take over after `heldUntil`. */
    holder: p.text().nullable(),
    heldUntil: p.bigint('number').defaultRaw('0'),
    cancelAt: p.bigint('number').nullable(),
    /** What the loss of its holders has added up to, and what the loss of the present one adds. They find a batch that causes crashes. */
    suspicion: p.integer().default(0),
    risk: p.integer().default(0),
    /** The size of its results, once `storage_totals` has it. */
    countedBytes: p.bigint('number').nullable(),
  },
  indexes: [
    { name: 'batches_uncounted', properties: ['tenant'], where: 'counted_bytes is null' },

    { name: 'batches_open', properties: ['createdAt'], where: 'open' },
    { name: 'batches_of_tenant', properties: ['tenant', 'createdAt'] },
  ],
});

/** The response to one line of a batch. A large one is in `object`, and `body` has only its usage. */
export const BatchResult = defineEntity({
  name: 'BatchResult',
  tableName: 'batch_results',
  properties: { batch: p.text().primary(), line: p.integer().primary(), failed: p.boolean(), body: p.text(), object: p.text().nullable() },
});

/** A request of a table whose answers were discarded. It is never deleted, because those answers would count again. */
export const RequestRevision = defineEntity({
  name: 'RequestRevision',
  tableName: 'request_revisions',
  properties: { tenant: p.text().primary(), request: p.text().primary(), revision: p.text() },
});
