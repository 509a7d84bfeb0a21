import { sql } from 'kysely';

import { mapShardCount, shardCount } from '#contract/jobs/job-spec.ts';
import { personName } from '#contract/api/person.ts';
import { classByOf, maxErrorOf, quorumOf } from '#contract/jobs/spec/trust.ts';

import { inheritedRecords } from '../../attempt-reports.ts';
import { takesAnyMachine } from '../../rules/claim-rules.ts';
import { requireJobs, requiredJobsOf } from '../../rules/needed-jobs.ts';
import { partitionOf } from '../../rules/partition.ts';
import { programOf } from '../../program.ts';
import { idOfDeleted } from '../../retention.ts';
import { commandHashOf } from '../../reused-shards.ts';
import type { InheritedShard, JobRow, NewJob } from '../../rows.ts';
import { numbers, strings } from '../arrays.ts';
import { holdEpochs } from '../hold-epochs.ts';
import { targetsJson } from '../notices.ts';
import { JOB_COLUMNS, type JobRecord, jobRow } from '../rows.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';
import { copyRecords } from './watch-records.ts';

/** Creates the job and all its shards atomically. */
export async function createJob(db: Database, job: NewJob, epoch: number): Promise<{ created: boolean; job: JobRow }> {
  const partition = partitionOf(job.id);
  return inTransaction(db, async (tx) => {
    await holdEpochs(tx, [[partition, epoch]]);
    const { rows } = await sql<JobRecord>`
      insert into jobs as j (id, partition, tenant, submitted_by, spec, priority, app, class_by, state, epoch, submitted_at, max_parallel, retry_of,
        submitted_key, command_hash, deployment, notify, uses, upload)
      values (${job.id}, ${partition}, ${job.tenant}, ${job.submittedBy}, ${JSON.stringify(job.spec)}::json,
        least(${job.spec.priority}, (select max_priority from person_limits where tenant = ${job.tenant} and name = ${personName(job.submittedBy)})),
        ${maxErrorOf(job.spec) === null ? null : programOf(job.spec).sha256}, ${classByOf(job.spec)}, 'queued', ${epoch}, ${job.at},
        ${job.spec.maxParallel ?? null}, ${job.spec.retryOf ?? null}, ${job.submittedKey ?? null}, ${commandHashOf(job.spec)},
        ${job.spec.deployment ?? null}, ${targetsJson(job.notify)}, nullif(${JSON.stringify(job.spec.resources?.uses ?? {})}::jsonb, '{}'),
        ${job.upload ? JSON.stringify(job.upload) : null}::jsonb)
      on conflict (id) do nothing
      returning ${JOB_COLUMNS}
    `.execute(tx);
    const [record] = rows;
    if (!record) return { created: false, job: await existing(tx, job.id) };
    const needs = requiredJobsOf(job.spec);
    if (needs.length > 0) {
      // The lock ensures that a concurrent deletion sees this job, or that this job sees the deletion. The new job itself is excluded.
      const found = await sql<{ id: string }>`
        select id from jobs where id = any(${needs}::uuid[]) and id <> ${job.id} order by id for key share
      `.execute(tx);
      requireJobs(needs, new Set(found.rows.map(({ id }) => id)));
    }
    await insertShards(tx, job);
    await acceptInherited(tx, job.id, job.inherited ?? []);
    copyRecords(tx, job.id, inheritedRecords(job));
    return { created: true, job: jobRow(record) };
  });
}

/**
 * The merge shard, if any, comes last and is `blocked` until the map shards are done. Other shards get their rows at their first lease,
 * except in jobs that restrict devices, or inherit or reuse shards. This also rejects the id of a deleted job, which only a statement after the
 * insert of the job's row can detect reliably.
 */
export async function insertShards(tx: Tx, { id, spec, inherited }: Pick<NewJob, 'id' | 'spec' | 'inherited'>): Promise<void> {
  const unbegun = takesAnyMachine(spec) && inherited === undefined && spec.cache !== true ? mapShardCount(spec) : 0;
  const { rows } = await sql`
    with ids as materialized (
      select nextval('shard_ids') as first
      where not exists (select from deleted_jobs where job_id = ${id}) and not exists (select from manifest_log where job_id = ${id})
    ), unbegun as (
      insert into unbegun_shards (job_id, first_id, begun, total, wanted)
      select ${id}::uuid, first, 0, ${unbegun}::int, ${quorumOf(spec)}::int from ids where ${unbegun > 0 || spec.open !== undefined}::boolean
    ), shards as (
      insert into job_shards (id, job_id, shard_index, state, wanted, failures)
      select first + i, ${id}::uuid, i, case when i < ${mapShardCount(spec)}::int then 'pending' else 'blocked' end, ${quorumOf(spec)}::int, 0
      from ids cross join generate_series(${unbegun}::int, ${shardCount(spec) - 1}::int) i
    )
    select first from ids
  `.execute(tx);
  if (rows.length === 0) throw idOfDeleted(id);
}

export async function acceptInherited(tx: Tx, id: string, inherited: readonly InheritedShard[]): Promise<void> {
  if (inherited.length === 0) return;
  await sql`
    update job_shards s
    set state = 'provisional', wanted = 0, output_sha256 = n.sha256, output_size = n.size, decided_by = n.decided_by, belief = n.belief
    from unnest(
      ${numbers(inherited.map(({ index }) => index))}::int[],
      ${strings(inherited.map(({ output }) => output.sha256))}::text[],
      ${numbers(inherited.map(({ output }) => output.size))}::bigint[],
      ${strings(inherited.map(({ decided }) => decided?.by ?? null))}::text[],
      ${numbers(inherited.map(({ decided }) => decided?.belief ?? null))}::float8[]
    ) n (index, sha256, size, decided_by, belief)
    where s.job_id = ${id} and s.shard_index = n.index
  `.execute(tx);
}

async function existing(tx: Tx, id: string): Promise<JobRow> {
  const { rows } = await sql<JobRecord>`select ${JOB_COLUMNS} from jobs j where j.id = ${id}`.execute(tx);
  if (!rows[0]) throw new Error(`Job ${id} conflicts with one that cannot be read.`);
  return jobRow(rows[0]);
}
