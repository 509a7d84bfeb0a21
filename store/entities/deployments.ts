import { defineEntity, p } from '@mikro-orm/core';

/** A module of entities that the grid runs. */
export const Deployment = defineEntity({
  name: 'Deployment',
  tableName: 'deployments',
  properties: {
    /** A hash of the tenant and the name. */
    id: p.uuid().primary(),
    partition: p.smallint(),
    tenant: p.text(),
    name: p.text(),
    /** A token that each commit replaces, by which the owning actor detects another writer or lost commits. */
    stamp: p.text(),
    /** Null while it is being deleted. */
    versions: p.json().columnType('json').nullable(),
    /** The highest number that one of its messages has had. */
    lastNumber: p.bigint('number'),
    turns: p.bigint('number'),
    seconds: p.double(),
    /** The totals of its rows in `deployment_entities`. */
    entities: p.bigint('number').defaultRaw('0'),
    stateBytes: p.bigint('number').defaultRaw('0'),
    /** Null: no limit. */
    maxEntities: p.bigint('number').nullable(),
    maxBytes: p.bigint('number').nullable(),
  },
});

/** An entity that has saved a state or set a timer. */
export const DeployedEntity = defineEntity({
  name: 'DeployedEntity',
  tableName: 'deployment_entities',
  properties: {
    deployment: p.uuid().primary(),
    kind: p.text().primary(),
    id: p.text().primary(),
    /** A structured clone. */
    state: p.blob().nullable(),
    /** The beginning of the state as JSON, from its worker. */
    preview: p.text().nullable(),
    turns: p.bigint('number'),
    activeAt: p.bigint('number'),
    device: p.text().nullable(),
    crashes: p.integer(),
    lastCrash: p.json().columnType('json').nullable(),
  },
});

/** A queued message, a timer (`due_at`), or a message that kept crashing and is no longer retried (`error`). */
export const DeploymentMessage = defineEntity({
  name: 'DeploymentMessage',
  tableName: 'deployment_messages',
  properties: {
    deployment: p.uuid().primary(),
    number: p.bigint('number').primary(),
    kind: p.text(),
    id: p.text(),
    message: p.text(),
    payload: p.text(),
    crashes: p.integer(),
    timer: p.text().nullable(),
    dueAt: p.bigint('number').nullable(),
    error: p.text().nullable(),
    /** The period of a timer that repeats. */
    everyMs: p.bigint('number').nullable(),
    failingSince: p.bigint('number').nullable(),
    /** The id of its turn, which a retry keeps. Null: its `number`. */
    turn: p.text().nullable(),
  },
  indexes: [
    { name: 'deployment_messages_of_entity', properties: ['deployment', 'kind', 'id', 'timer'] },
    { name: 'deployment_messages_due', properties: ['deployment', 'dueAt', 'number'], where: 'due_at is not null' },
    { name: 'deployment_messages_set_aside', properties: ['deployment', 'number'], where: 'error is not null' },
  ],
});

/** The outcome of a call with an idempotency key, or of an ask or a recorded step of a turn. */
export const DeploymentCall = defineEntity({
  name: 'DeploymentCall',
  tableName: 'deployment_calls',
  properties: {
    /** A hash of the idempotency key and its target, unique across deployments. */
    key: p.text().primary(),
    deployment: p.uuid(),
    digest: p.text(),
    outcome: p.text(),
    at: p.bigint('number'),
    /** The turn that made the ask or the step. */
    turn: p.text().nullable(),
    /** The payload and the reply of an ask, for the error of a retry that changes it. */
    summary: p.text().nullable(),
  },
  indexes: [
    { name: 'deployment_calls_age', properties: ['deployment', 'at'] },
    { name: 'deployment_calls_of_turn', properties: ['deployment', 'turn'], where: 'turn is not null' },
  ],
});
