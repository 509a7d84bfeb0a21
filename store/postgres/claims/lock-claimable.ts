import { sql } from 'kysely';

import type { ShardRow } from '../../rows.ts';
import { BARRING_ATTEMPT_STATES } from '../../rules/attempt-rules.ts';
import { OPEN_SHARD_STATES } from '../../rules/shard-rules.ts';
import type { ClaimRequest } from '../../claims.ts';
import { numbers, strings } from '../arrays.ts';
import { type AskingDevices, isBarred } from './barred.ts';
import { type ShardRecord, stateList } from '../rows.ts';
import type { Tx } from '../transaction.ts';

/** A locked shard that needs attempts. */
export interface ClaimableShard extends Pick<ShardRow, 'id' | 'index' | 'wanted' | 'state'> {
  readonly job: string;
  /** The shard has no row yet. */
  readonly isUnbegun: boolean;
  readonly copyOf?: number;
  readonly memoryMiB?: number | null;
}

export interface LockScope {
  /** In claim order. */
  readonly running: ReadonlyMap<string, RunningJob>;
  /** The attempts that jobs with `maxParallel` may still start. */
  readonly capacities: ReadonlyMap<string, number>;
  readonly devices: readonly string[];
  /** The same devices as rows. */
  readonly asking: AskingDevices;
  readonly at: number;
}

export interface RunningJob {
  readonly id: string;
  /** The job accepts votes from any machine. See `takesAnyMachine`. */
  readonly anyMachine: boolean;
  /** The job has `maxParallel`. */
  readonly isLimited: boolean;
  /** While the job's inputs are being uploaded: only shards with a lower index may be leased. */
  readonly readyShards: number | null;
}

/**
 * Locks shards that need attempts and that at least one of the devices may run. It goes draw by draw, each up to its limit, or through all
 * running jobs if there are no draws. It skips locked shards and jobs that no longer run.
 */
export async function lockClaimable(
  tx: Tx,
  { draws, limit }: Pick<ClaimRequest, 'draws' | 'limit'>,
  scope: LockScope,
): Promise<ClaimableShard[]> {
  const { running } = scope;
  const found: ClaimableShard[] = [];
  for (const draw of draws ?? [{ jobs: [...running.keys()], limit }]) {
    const until = Math.min(found.length + draw.limit, limit);
    for (const jobs of groupByStatement(draw.jobs.flatMap((id) => running.get(id) ?? []))) {
      const capacity = Math.min(until - found.length, scope.capacities.get(jobs[0]?.id ?? '') ?? limit);
      if (capacity <= 0) continue;
      const locked =
        jobs[0]?.anyMachine === true ? await lockUnrestricted(tx, jobs, capacity, scope) : await lockRestricted(tx, jobs, capacity, scope);
      for (const shard of locked) found.push(shard);
    }
  }
  return found;
}

/** Adjacent jobs of one kind share a statement. A job with `maxParallel` has its own, because it has its own limit. */
function groupByStatement(jobs: readonly RunningJob[]): RunningJob[][] {
  const runs: RunningJob[][] = [];
  for (const job of jobs) {
    const last = runs.at(-1);
    if (last?.[0]?.anyMachine === job.anyMachine && !last[0].isLimited && !job.isLimited) last.push(job);
    else runs.push([job]);
  }
  return runs;
}

/** Rows of each job's id and its `readyShards`. */
function jobRows(jobs: readonly RunningJob[]) {
  return sql`unnest(${strings(jobs.map(({ id }) => id))}::uuid[], ${numbers(jobs.map(({ readyShards }) => readyShards))}::int[])`;
}

/**
 * The bound for the ids of the shards of `job` that may be leased. A job's ids follow its indexes, and a bound on the id ends the scan of
 * the claim index, which one on `shard_index` would not.
 */
const END_ID = sql`coalesce(
  (select e.id from job_shards e where e.job_id = job.id and e.shard_index = job.ready),
  ${sql.lit(Number.MAX_SAFE_INTEGER)}
)`;

interface Row extends Pick<ShardRecord, 'id' | 'shard_index' | 'wanted' | 'state'> {
  job_id: string;
  memory_mib: number | null;
  /** 0 for a shard with a row. Otherwise the number of shards without rows that start at this one. */
  unbegun: number;
}

/**
 * For jobs that accept any machine. A job's shards without rows come after those with rows, and are locked together. The result keeps the
 * order of the jobs, because a lateral join is a nested loop.
 */
async function lockUnrestricted(tx: Tx, jobs: readonly RunningJob[], limit: number, { devices, at }: LockScope): Promise<ClaimableShard[]> {
  const { rows } = await sql<Row>`
    select claimable.* from ${jobRows(jobs)} job (id, ready) cross join lateral (
      select * from (
        select s.id, s.job_id, s.shard_index, s.wanted, s.state, s.memory_mib, 0 as unbegun from job_shards s
        where s.job_id = job.id and s.id < ${END_ID} and s.wanted > 0 and s.state in (${stateList(OPEN_SHARD_STATES)})
          and (s.retry_at is null or s.retry_at <= ${at}::bigint)
          and (s.state = 'pending' or (
            select count(distinct a.device) from shard_attempts a
            where a.shard_id = s.id and a.device = any(${devices}::text[]) and a.state in (${stateList(BARRING_ATTEMPT_STATES)})
          ) < ${devices.length}::int)
        order by s.id limit ${limit}::int for no key update of s skip locked
      ) begun
      union all
      select * from (
        select first_id + begun, job_id, begun, wanted, 'pending', null::int, least(total, job.ready) - begun from unbegun_shards
        where job_id = job.id and begun < least(total, job.ready) for no key update skip locked
      ) unbegun
    ) claimable limit ${limit}::int
  `.execute(tx);
  const shards: ClaimableShard[] = [];
  for (const { id, job_id: job, shard_index: index, wanted, state, memory_mib: memoryMiB, unbegun } of rows) {
    const shardCount = Math.min(Math.max(unbegun, 1), limit - shards.length);
    for (let n = 0; n < shardCount; n++)
      shards.push({ id: id + n, job, index: index + n, wanted, state, memoryMiB, isUnbegun: unbegun > 0 });
  }
  return shards;
}

/** For jobs that restrict devices by reputation or machine class. */
async function lockRestricted(tx: Tx, jobs: readonly RunningJob[], limit: number, { asking, at }: LockScope): Promise<ClaimableShard[]> {
  const { rows } = await sql<Row>`
    with asking as materialized (${asking})
    select claimable.* from (
      select j.id, j.app, j.class_by, d.ready from ${jobRows(jobs)} with ordinality d (id, ready, n) join jobs j on j.id = d.id order by d.n
    ) job cross join lateral (
      select s.id, s.job_id, s.shard_index, s.wanted, s.state, s.memory_mib from job_shards s
      where s.job_id = job.id and s.id < ${END_ID} and s.wanted > 0 and s.state in (${stateList(OPEN_SHARD_STATES)})
        and (s.retry_at is null or s.retry_at <= ${at}::bigint)
        and exists (select 1 from asking d where not ${isBarred('job')})
      order by s.id limit ${limit}::int for no key update of s skip locked
    ) claimable limit ${limit}::int
  `.execute(tx);
  return rows.map(({ job_id: job, shard_index: index, memory_mib: memoryMiB, ...s }) => ({
    ...s,
    job,
    index,
    memoryMiB,
    isUnbegun: false,
  }));
}
