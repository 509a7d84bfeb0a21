import { defineEntity, p } from '@mikro-orm/core';

import type { Capabilities } from '#contract/agent/agent-link.ts';
import { DeviceState } from '#contract/jobs/job-states.ts';

/** Device keys that were rotated or revoked. */
export const FormerKeyEntity = defineEntity({
  name: 'FormerKey',
  tableName: 'former_keys',
  properties: {
    id: p.bigint('number').primary().generated('identity'),
    device: p.text(),
    publicKey: p.text().unique('former_keys_public_key'),
    reason: p.enum(['rotated', 'revoked']),
    /** The length of the manifest log when the key ended. */
    untilPosition: p.bigint('number'),
    at: p.bigint('number'),
  },
});

/**
 * Enrolled machines. Heartbeats update `lastSeenAt` constantly, so it has no index and the table has a low fillfactor (for HOT updates).
 */
export const Device = defineEntity({
  name: 'Device',
  tableName: 'devices',
  properties: {
    id: p.text().primary(),
    name: p.text(),
    publicKey: p.text().unique('devices_public_key'),
    /** `draining` is not stored: it follows from `drainEndsAt`. */
    state: p.enum(DeviceState.exclude(['draining']).options),
    stateAt: p.bigint('number'),
    /** Incremented by every new session, which fences older sessions of the same machine. */
    sessionEpoch: p.bigint('number').defaultRaw('0'),
    /** Not `jsonb`, which rejects some valid JSON strings that an agent could send. */
    capabilities: p.json<Capabilities>().columnType('json').nullable(),
    lastSeenAt: p.bigint('number').nullable(),
    enrolledAt: p.bigint('number'),
    /** The hash of the device's enrolment token. */
    enrolledWith: p.text(),
    /** The device's owner. Devices of one principal count as one voter. */
    principal: p.text(),
    /** The device's results are accepted without a check. */
    trusted: p.boolean(),
    /** An admin lets the device build environments. */
    builder: p.boolean().default(false),
    /** A temporary device that has left for good. */
    retired: p.boolean().default(false).index('devices_retired'),
    /** It has connected from another host without TLS since a coordinator last started with TLS. */
    plainHttp: p.boolean().default(false),
    /** The names of its pools, which may have been deleted; null for none. */
    pools: p.json<string[]>().nullable(),
    /** What is needed to wake the device, or other devices through it. */
    sleep: p.json<object>().columnType('json').nullable(),
    /** The update that it gets when it connects. */
    pendingUpdate: p.json<object>().nullable(),
    /** Set while an admin has drained the device: the end of its grace period. */
    drainEndsAt: p.bigint('number').nullable(),
    /** The time of an admin's last pardon, by program. */
    pardons: p.json<object>().nullable(),
  },
});
