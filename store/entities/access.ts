import { defineEntity, p } from '@mikro-orm/core';

/** The owner of API keys and jobs. */
export const Tenant = defineEntity({
  name: 'Tenant',
  tableName: 'tenants',
  properties: {
    name: p.text().primary(),
    createdAt: p.bigint('number'),
    /** The tenant's share of a full grid, relative to other tenants. */
    weight: p.double().default(1),
    /** The most attempts, and the most GPUs, that the tenant may use at once; null for no limit. */
    maxRunning: p.integer().nullable(),
    maxGpus: p.integer().nullable(),
    /** The patterns of hosts that its jobs may ask for; null for none. */
    allowHosts: p.json<string[]>().nullable(),
    /** How long machines keep the data of its jobs after its last use; null for the default. */
    cacheSeconds: p.integer().nullable(),
    eraseAfterJob: p.boolean().default(false),
    /** The recipients of notices about all its jobs. */
    notify: p.json<unknown[]>().nullable(),
    forbidExec: p.boolean().default(false),
    shareWork: p.boolean().default(false),
    /** The quota of stored bytes; null for no limit. */
    storageBytes: p.bigint('number').nullable(),
    /** The stored bytes at the last measurement, without reserved uploads, and when the next measurement is due. */
    storedBytes: p.bigint('number').defaultRaw('0'),
    measureAt: p.bigint('number').defaultRaw('0'),
    keepDays: p.integer().nullable(),
  },
});

/** The limits on the jobs of all keys with this name; null for no limit. */
export const PersonLimit = defineEntity({
  name: 'PersonLimit',
  tableName: 'person_limits',
  properties: {
    tenant: p.text().primary(),
    name: p.text().primary(),
    maxPriority: p.smallint().nullable(),
    maxCores: p.integer().nullable(),
  },
});

/** A limited resource, such as licences. The attempts of all tenants together may hold `count` units of it. */
export const CountedResource = defineEntity({
  name: 'CountedResource',
  tableName: 'counted_resources',
  properties: { name: p.text().primary(), count: p.integer() },
});

/** An upload that counts towards its tenant's storage until something refers to it, or for two days. */
export const UploadReservation = defineEntity({
  name: 'UploadReservation',
  tableName: 'upload_reservations',
  properties: {
    tenant: p.text().primary(),
    sha256: p.text().primary(),
    size: p.bigint('number').primary().autoincrement(false),
    at: p.bigint('number'),
  },
  indexes: [{ name: 'upload_reservations_age', properties: ['tenant', 'at'] }],
});

/** An API key's hash, tenant and role. The key itself is never stored. */
export const ApiKey = defineEntity({
  name: 'ApiKey',
  tableName: 'api_keys',
  properties: {
    id: p.text().primary(),
    hash: p.text().unique('api_keys_hash'),
    tenant: p.text(),
    name: p.text(),
    role: p.enum(['admin', 'submitter', 'inference', 'viewer', 'auditor', 'autoscaler']),
    /** The pool of an autoscaler's key. */
    pool: p.text().nullable(),
    createdAt: p.bigint('number'),
    revokedAt: p.bigint('number').nullable(),
    expiresAt: p.bigint('number').nullable(),
    /** A JSON array of the models that the key may use; null: all. */
    models: p.text().nullable(),
    /** The key comes from a sign-in. */
    session: p.boolean().default(false),
    /** The id of the key that created it. */
    issuedBy: p.text().nullable(),
    cli: p.boolean().default(false),
  },
});

/** Admits `usesLeft` more machines until it expires. Only the token's hash is stored. */
export const EnrolmentToken = defineEntity({
  name: 'EnrolmentToken',
  tableName: 'enrolment_tokens',
  properties: {
    hash: p.text().primary(),
    name: p.text(),
    usesLeft: p.integer(),
    createdAt: p.bigint('number'),
    expiresAt: p.bigint('number'),
    /** The principal of the devices that enrol with this token. */
    principal: p.text(),
    trusted: p.boolean(),
    /** The devices that enrol with this token build environments. */
    builder: p.boolean().default(false),
    /** The pools of the devices that enrol with this token; null for none. */
    pools: p.json<string[]>().nullable(),
    /** The id of the key that created it. */
    issuedBy: p.text().nullable(),
  },
  indexes: [{ name: 'enrolment_tokens_unused', properties: ['expiresAt'], where: 'uses_left > 0' }],
  checks: [{ name: 'enrolment_tokens_uses_left_check', expression: 'uses_left >= 0' }],
});

/** The audit log: one row for each request that changed, or tried to change, the grid's state. `details` is JSON. */
export const AuditEvent = defineEntity({
  name: 'AuditEvent',
  tableName: 'audit_events',
  properties: {
    id: p.bigint('number').primary().generated('identity'),
    at: p.bigint('number'),
    tenant: p.text().nullable(),
    keyId: p.text().nullable(),
    actor: p.text().nullable(),
    role: p.text().nullable(),
    action: p.text(),
    target: p.text().nullable(),
    status: p.integer(),
    address: p.text().nullable(),
    requestId: p.text().unique('audit_events_request_id'),
    details: p.text(),
  },
  indexes: [
    { name: 'audit_events_of_target', properties: ['target', 'id'] },
    { name: 'audit_events_of_key', properties: ['keyId', 'id'] },
    { name: 'audit_events_of_action', properties: ['action', 'id'] },
    { name: 'audit_events_failed', properties: ['id'], where: 'status >= 400' },
    { name: 'audit_events_of_tenant', properties: ['tenant', 'id'] },
    { name: 'audit_events_at', properties: ['at'] },
  ],
});

/** A single-use sign-in link or login line, known by the hash of its code. */
export const SignInCode = defineEntity({
  name: 'SignInCode',
  tableName: 'sign_in_codes',
  properties: {
    hash: p.text().primary(),
    tenant: p.text(),
    name: p.text(),
    role: p.text(),
    expiresAt: p.bigint('number'),
    issuedBy: p.text().nullable(),
    /** The API key of a login code, encrypted with that code. */
    encryptedKey: p.text().nullable(),
  },
});

/** A request of the last day that had an `Idempotency-Key`. */
export const RepeatableRequest = defineEntity({
  name: 'RepeatableRequest',
  tableName: 'repeatable_requests',
  properties: {
    /** Of its API key, idempotency key, URL and body. */
    hash: p.text().primary(),
    startedAt: p.bigint('number'),
    /** Only a repetition of the request can decrypt it. Null until the request has succeeded. */
    encryptedResponse: p.text().nullable(),
  },
});

/** A value that a tenant's jobs can ask for by name, encrypted with a key that is not in the database. */
export const Secret = defineEntity({
  name: 'Secret',
  tableName: 'secrets',
  properties: {
    tenant: p.text().primary(),
    name: p.text().primary(),
    /** The person to whom it belongs. Empty for a key that the grid has generated. */
    owner: p.text().primary(),
    shared: p.boolean(),
    ciphertext: p.text(),
    updatedAt: p.bigint('number'),
    updatedBy: p.text(),
  },
});
