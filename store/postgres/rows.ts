import { sql, type RawBuilder } from 'kysely';

import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { EnteredAttempt } from '#contract/exec/entered.ts';
import type { JobFailure, ShardFailure } from '#contract/jobs/failure.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { AttemptState, DeviceState, JobState, ShardState } from '#contract/jobs/job-states.ts';

import { poolsField } from '../pools.ts';
import type { AttemptRow, Interruptions, Decided, DeviceRow, JobRow, ShardRow } from '../rows.ts';
import { storableFailure } from '../rules/storable-text.ts';

/**
 * Maps selected columns to the store's row types. `bigint` columns arrive as numbers, because runtime/database parses them (and rejects
 * values that a number cannot hold).
 */

export const JOB_COLUMNS = sql`j.id, j.partition, j.tenant, j.submitted_by, j.submitted_key, j.spec, j.priority, j.state, j.reason, j.failure, j.submitted_at, j.finished_at, j.warning, j.notify, j.entered`;

export interface JobRecord {
  id: string;
  partition: number;
  tenant: string;
  submitted_by: string;
  submitted_key: string | null;
  spec: JobSpec;
  priority: number;
  state: JobState;
  reason: string | null;
  failure: JobFailure | null;
  submitted_at: number;
  finished_at: number | null;
  warning: string | null;
  notify?: JobRow['notify'] | null;
  entered: EnteredAttempt[] | null;
}

export const failureJson = (failure: JobFailure | undefined) => sql`${failure ? JSON.stringify(storableFailure(failure)) : null}::jsonb`;

export function jobRow(r: JobRecord): JobRow {
  return {
    id: r.id,
    partition: r.partition,
    tenant: r.tenant,
    submittedBy: r.submitted_by,
    ...(r.submitted_key !== null && { submittedKey: r.submitted_key }),
    spec: r.spec,
    priority: r.priority,
    state: r.state,
    reason: r.reason,
    ...(r.failure && { failure: r.failure }),
    ...(r.notify && { notify: r.notify }),
    submittedAt: r.submitted_at,
    finishedAt: r.finished_at,
    ...(r.warning === null ? {} : { warning: r.warning }),
    ...(r.entered && { entered: r.entered }),
  };
}

/** `state` is an expression that replaces the stored state. */
export const shardColumns = (state: RawBuilder<unknown> = sql`s.state`) =>
  sql`s.id, s.shard_index, ${state} as state, s.wanted, s.failures, s.output_sha256, s.output_size, s.core_only, s.belief, s.decided_by, s.retry_at`;

/** The effective state of a shard whose row has `state`: an accepted shard is sealed when its job is done. */
export function sealedState(state: RawBuilder<unknown>, jobState: RawBuilder<unknown>) {
  return sql`case when ${state} = 'provisional' and ${jobState} = 'done' then 'sealed' else ${state} end`;
}

export interface ShardRecord {
  id: number;
  shard_index: number;
  state: ShardState;
  wanted: number;
  failures: number;
  output_sha256: string | null;
  output_size: number | null;
  core_only: boolean;
  belief: number | null;
  decided_by: Decided['by'] | null;
  retry_at: number | null;
}

export function shardRow(r: ShardRecord): ShardRow {
  const output = r.output_sha256 === null || r.output_size === null ? null : { sha256: r.output_sha256, size: r.output_size };
  const decided = r.decided_by === null ? {} : { decided: { by: r.decided_by, belief: r.belief } };
  return {
    id: r.id,
    index: r.shard_index,
    state: r.state,
    wanted: r.wanted,
    failures: r.failures,
    output,
    coreOnly: r.core_only,
    ...decided,
    ...(r.retry_at === null ? {} : { retryAt: r.retry_at }),
  };
}

export const ATTEMPT_COLUMNS = sql`a.epoch, a.seq, a.job_id, a.shard_id, a.shard_index, a.device, a.state, a.leased_at, a.ended_at, a.reason, a.failure, a.machine_class,
  a.copy_of, a.suspended_at, a.suspended_ms`;

export interface AttemptRecord {
  epoch: number;
  seq: number;
  job_id: string;
  shard_id: number;
  shard_index: number;
  device: string;
  state: AttemptState;
  leased_at: number;
  ended_at: number | null;
  reason: string | null;
  failure: ShardFailure | null;
  machine_class: string | null;
  copy_of: number | null;
  suspended_at: number | null;
  suspended_ms: number | null;
}

export function interruptionsOf(r: Pick<AttemptRecord, 'copy_of' | 'suspended_at' | 'suspended_ms'>): Interruptions {
  return {
    ...(r.copy_of !== null && { copyOf: r.copy_of }),
    ...(r.suspended_at !== null && { suspendedAt: r.suspended_at }),
    ...(r.suspended_ms !== null && { suspendedMs: r.suspended_ms }),
  };
}

export function attemptRow(r: AttemptRecord): AttemptRow {
  return {
    fence: { epoch: r.epoch, seq: r.seq },
    job: r.job_id,
    shardId: r.shard_id,
    index: r.shard_index,
    device: r.device,
    state: r.state,
    leasedAt: r.leased_at,
    endedAt: r.ended_at,
    reason: r.reason,
    ...interruptionsOf(r),
    ...(r.failure && { failure: r.failure }),
    ...(r.machine_class === null ? {} : { machineClass: r.machine_class }),
  };
}

export const DEVICE_COLUMNS = sql`d.id, d.name, d.public_key, d.state, d.session_epoch, d.capabilities, d.last_seen_at, d.enrolled_at, d.principal, d.trusted, d.builder, d.retired, d.pools, d.sleep`;

export interface DeviceRecord {
  id: string;
  name: string;
  public_key: string;
  state: DeviceState;
  session_epoch: number;
  capabilities: Capabilities | null;
  last_seen_at: number | null;
  enrolled_at: number;
  principal: string;
  trusted: boolean;
  builder: boolean;
  retired: boolean;
  sleep: DeviceRow['sleep'] | null;
  pools: string[] | null;
}

export function deviceRow(r: DeviceRecord): DeviceRow {
  return {
    id: r.id,
    name: r.name,
    publicKey: r.public_key,
    state: r.state,
    sessionEpoch: r.session_epoch,
    capabilities: r.capabilities,
    lastSeenAt: r.last_seen_at,
    enrolledAt: r.enrolled_at,
    principal: r.principal,
    trusted: r.trusted,
    ...(r.builder && { builder: true }),
    ...(r.retired && { retired: true }),
    ...(r.sleep && { sleep: r.sleep }),
    ...poolsField(r.pools),
  };
}

/** A list of states as SQL text, so that it matches the predicate of a partial index (a parameter would not). */
export function stateList(states: readonly string[]) {
  return sql.join(states.map((state) => sql.lit(state)));
}

const UUID = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/;

/** Job ids are uuid columns. Any other text must mean "not found" instead of a failed statement. */
export function isJobId(text: string): boolean {
  return UUID.test(text);
}
