import { sql, type RawBuilder } from 'kysely';

import { LINK_SESSION, personName } from '#contract/api/person.ts';
import type { JobFailure, ShardFailure } from '#contract/jobs/failure.ts';
import type { AttemptState } from '#contract/jobs/job-states.ts';

import { poolsField } from '../pools.ts';
import type { AttemptRow, Interruptions, Decided, DeviceRow, DoubtState, JobRow, ShardRow } from '../rows.ts';
import { storableFailure } from '../rules/storable-text.ts';

/**
 * Maps selected columns to the store's row types. `bigint` columns arrive as numbers, because runtime/database parses them (and rejects
 * values that a number cannot hold).
 */

/** A row as it is selected: its optional fields are present, and may be null. */
export type Selected<Row> = { [Field in keyof Required<Row>]: Required<Row>[Field] | (undefined extends Row[Field] ? null : never) };

export const LISTED_JOB_COLUMNS = sql`j.id, j.tenant, j.submitted_by as "submittedBy", j.priority, j.state, j.reason, j.failure,
  j.submitted_at as "submittedAt", j.finished_at as "finishedAt", j.warnings, j.entered, j.upload, j.timing,
  j.time_limit_seconds as "timeLimitSeconds"`;
export const JOB_COLUMNS = sql`${LISTED_JOB_COLUMNS}, j.partition, j.submitted_key as "submittedKey", j.spec, j.notify,
  j.is_unreliable as "isUnreliable", j.called_models as "calledModels"`;

/** The number of shards of the job `j` whose inputs have arrived, from the first. Null if it lacks none. */
export const READY_SHARDS = sql`case when j.upload ->> 'finishedAt' is null then (j.upload ->> 'readyShards')::int end`;

export type JobRecord = Selected<JobRow>;
export type ListedJobRecord = Omit<JobRecord, 'partition' | 'submittedKey' | 'spec' | 'notify' | 'isUnreliable' | 'calledModels'>;

export const failureJson = (failure: JobFailure | undefined) => sql`${failure ? JSON.stringify(storableFailure(failure)) : null}::jsonb`;

export function listedJobRow({
  failure,
  warnings,
  entered,
  upload,
  timing,
  timeLimitSeconds,
  ...row
}: ListedJobRecord): Omit<JobRow, 'partition' | 'spec'> {
  return {
    ...row,
    ...(failure && { failure }),
    ...(warnings && { warnings }),
    ...(entered && { entered }),
    ...(upload && { upload }),
    ...(timing && { timing }),
    ...(timeLimitSeconds !== null && { timeLimitSeconds }),
  };
}

export function jobRow({ partition, submittedKey, spec, notify, isUnreliable, calledModels, ...listed }: JobRecord): JobRow {
  return {
    ...listedJobRow(listed),
    partition,
    spec,
    ...(submittedKey !== null && { submittedKey }),
    ...(notify && { notify }),
    ...(isUnreliable && { isUnreliable }),
    ...(calledModels && { calledModels }),
  };
}

/** `state` is an expression that replaces the stored state. */
export const shardColumns = (state: RawBuilder<unknown> = sql`s.state`) =>
  sql`s.id, s.shard_index, ${state} as state, s.wanted, s.failures, s.output_sha256, s.output_size, s.core_only, s.belief, s.decided_by, s.retry_at`;

/** The effective state of a shard whose row has `state`: an accepted shard is sealed when its job is done. */
export function sealedState(state: RawBuilder<unknown>, jobState: RawBuilder<unknown>) {
  return sql`case when ${state} = 'provisional' and ${jobState} = 'done' then 'sealed' else ${state} end`;
}

export interface ShardRecord extends Pick<ShardRow, 'id' | 'state' | 'wanted' | 'failures'> {
  shard_index: number;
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
  a.copy_of, a.suspended_at, a.suspended_ms, a.doubt`;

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
  doubt: DoubtState | null;
}

export function interruptionsOf(r: Pick<AttemptRecord, 'copy_of' | 'suspended_at' | 'suspended_ms' | 'doubt'>): Interruptions {
  return {
    ...(r.copy_of !== null && { copyOf: r.copy_of }),
    ...(r.suspended_at !== null && { suspendedAt: r.suspended_at }),
    ...(r.suspended_ms !== null && { suspendedMs: r.suspended_ms }),
    ...(r.doubt !== null && { doubt: r.doubt }),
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

export const DEVICE_COLUMNS = sql`d.id, d.name, d.public_key as "publicKey", d.state, d.session_epoch as "sessionEpoch", d.capabilities,
  d.last_seen_at as "lastSeenAt", d.enrolled_at as "enrolledAt", d.principal, d.trusted, d.builder, d.retired, d.pools, d.sleep,
  d.pending_update as "pendingUpdate", d.drain_ends_at as "drainEndsAt", d.pardons`;

export type DeviceRecord = Omit<Selected<DeviceRow>, 'builder' | 'retired'> & { builder: boolean; retired: boolean };

export function deviceRow({ builder, retired, sleep, pendingUpdate, drainEndsAt, pardons, pools, ...row }: DeviceRecord): DeviceRow {
  return {
    ...row,
    ...(builder && { builder }),
    ...(retired && { retired }),
    ...(sleep && { sleep }),
    ...(pendingUpdate && { pendingUpdate }),
    ...(drainEndsAt !== null && { drainEndsAt, state: row.state === 'present' ? 'draining' : row.state }),
    ...(pardons && { pardons }),
    ...poolsField(pools),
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

/** Whether the job `j` belongs to the person who has a key with this name. */
export const submittedBy = (name: string) => sql`j.submitted_by in (${name}, ${personName(name)}, ${name + LINK_SESSION})`;
