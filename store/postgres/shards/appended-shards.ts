import { sql } from 'kysely';

import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { PREPARED } from '#runtime/database/prepared-statements.ts';

import type { AppendedShard, AppendMethods, SingleAppend } from '../../appended-shards.ts';
import type { Lease } from '../../claims.ts';
import { partitionOf } from '../../rules/partition.ts';
import { numbers } from '../arrays.ts';
import { ADVANCE_SEQUENCES_AFTER_FAILOVER } from '../lost-numbers.ts';
import type { FenceNumbers } from '../claims/fence-numbers.ts';
import { HAS_QUOTA } from '../claims/hold-quotas.ts';
import { inEpoch, staleEpoch } from '../hold-epochs.ts';
import { isJobId } from '../rows.ts';
import { shardOutcomes } from './shard-outcomes.ts';
import type { Database } from '../transaction.ts';

/** The stored inputs of appended shards, which clients add to a job after submitting it. Deleted jobs are left out. */
export const APPENDED_OBJECTS = sql`
  select a.sha256, a.job_id from appended_shards a join jobs j on j.id = a.job_id where a.bytes is null
  union
  select bundle -> 'object' ->> 'sha256', a.job_id
  from appended_shards a join jobs j on j.id = a.job_id cross join lateral json_array_elements(a.bundles) bundle where a.bundles is not null
`;

const NOT_ENDED = sql`state not in ('done', 'failed', 'cancelled')`;

interface InputRecord {
  index: number;
  sha256: string;
  size: number;
  bytes: Uint8Array | null;
  bundles: string | null;
  digest: string;
}

export function appendMethods(db: Database, fences: FenceNumbers): AppendMethods {
  const among = (job: string, indexes: readonly number[]) =>
    sql`appended_shards where job_id = ${job} and shard_index = any(${numbers(indexes)}::bigint[]) order by shard_index`;
  return {
    appendShards: async (job, epoch, shards) => (isJobId(job) ? appendShards(db, job, epoch, shards) : null),
    appendLeased: async (append, device, at) => (isJobId(append.job) ? appendLeased(db, fences, append, device, at) : null),
    closeJob: async (job, epoch, shards) => isJobId(job) && closeJob(db, job, epoch, shards),
    async appendedShards(job, indexes) {
      if (!isJobId(job)) return [];
      const { rows } = await sql<InputRecord>`
        select shard_index as index, sha256, size, bytes, bundles::text, digest from ${among(job, indexes)}
      `.execute(db);
      return rows.map(({ index, sha256, size, bytes, bundles, digest }) => {
        return { index, input: { sha256, size }, bytes, bundles: JSON.parse(bundles ?? '[]') as Bundle[], digest };
      });
    },
    async appendedDigests(job, indexes) {
      if (!isJobId(job)) return new Map();
      const { rows } = await sql<InputRecord>`select shard_index as index, digest from ${among(job, indexes)}`.execute(db);
      return new Map(rows.map(({ index, digest }) => [index, digest]));
    },
    shardOutcomes: async (job, indexes) => (isJobId(job) ? shardOutcomes(db, job, indexes) : []),
  };
}

/**
 * One statement, because a client waits for it: like `holdEpochs`, it locks the partition first, and writes nothing at another epoch. The
 * new shards get their rows in `job_shards` at their first lease, like those of any job.
 */
async function appendShards(db: Database, job: string, epoch: number, shards: readonly AppendedShard[]): Promise<number | null> {
  let next = 1;
  const records = shards.map(({ index, input, bytes, bundles, digest }) => {
    const place = bytes === null ? null : (next += bytes.length) - bytes.length;
    return { index, ...input, place, bundles: bundles.length === 0 ? null : bundles, digest };
  });
  // One binary parameter holds all inputs: an array of bytea would travel as hexadecimal text.
  const inputs = Buffer.concat(shards.flatMap(({ bytes }) => bytes ?? []));
  const partition = partitionOf(job);
  const { rows } = await sql<{ epoch: number; total: number | null }>`
    ${PREPARED}
    with owner as materialized (
      select epoch from partitions where id = ${partition}::int for share
    ), held as materialized (
      select total from unbegun_shards where job_id = ${job} and (select epoch from owner) = ${epoch}::bigint
        and exists (select from jobs where id = ${job} and ${NOT_ENDED} and spec -> 'shards' -> 'appended' is not null)
      for no key update
    ), grown as (
      update unbegun_shards u set total = held.total + ${shards.length}::int from held
      where u.job_id = ${job} and held.total = ${shards[0]?.index ?? -1}::int returning u.total
    ), inputs as (
      insert into appended_shards (job_id, shard_index, sha256, size, bytes, bundles, digest)
      select ${job}::uuid, index, sha256, size, case when place is not null then substring(${inputs}::bytea from place for size::int) end, bundles, digest
      from grown, json_to_recordset(${JSON.stringify(records)}::json) n (index int, sha256 text, size bigint, place int, bundles json, digest text)
    )
    select epoch, coalesce((select total from grown), (select total from held)) as total from owner
  `.execute(db);
  const [found] = rows;
  if (found?.epoch !== epoch) throw staleEpoch(partition, epoch, found?.epoch);
  return found.total;
}

/** What `appendShards` and a claim would write, with the locks of both: the partition, the shards, and then the job. */
async function appendLeased(db: Database, fences: FenceNumbers, append: SingleAppend, device: string, at: number): Promise<Lease | null> {
  const { job, epoch, shard } = append;
  const { index, input, bytes, bundles, digest } = shard;
  const partition = partitionOf(job);
  // The condition on `nextval` is always true. After a failover, it moves the sequence past the fence numbers that were lost.
  const { rows } = await sql<{ id: number; seq: number }>`
    ${PREPARED}
    with owner as materialized (
      select from partitions where id = ${partition}::int and epoch = ${epoch}::bigint for share
    ), held as materialized (
      select first_id + total as id from unbegun_shards
      where job_id = ${job}::uuid and exists (select from owner) and total = ${index}::int and begun = total and wanted = 1 for no key update
    ), running as materialized (
      select from jobs
      where id = ${job}::uuid and exists (select from held) and state = 'running' and app is null and class_by is null
        and spec -> 'shards' -> 'appended' is not null and not ${HAS_QUOTA}
      for share
    ), lease as materialized (
      select * from (select id, nextval('attempt_fence') as seq from held, running where ${ADVANCE_SEQUENCES_AFTER_FAILOVER}) drawn
      where seq > ${fences.highest}::bigint
    ), grown as (
      update unbegun_shards set total = total + 1, begun = begun + 1 from lease where job_id = ${job}::uuid
    ), inputs as (
      insert into appended_shards (job_id, shard_index, sha256, size, bytes, bundles, digest)
      select ${job}::uuid, ${index}::int, ${input.sha256}::text, ${input.size}::bigint, ${bytes && Buffer.from(bytes)}::bytea,
        ${bundles.length === 0 ? null : JSON.stringify(bundles)}::json, ${digest}::text
      from lease
    ), chunks as (
      insert into shard_chunks (first_id, job_id, first_index, shards, state, epoch, seq, attempts, leased_at, queued)
      select id, ${job}::uuid, ${index}::int, 1, 'leased', ${epoch}::bigint, seq, 1, ${at}::bigint, false from lease
    ), attempts as (
      insert into chunk_attempts (chunk, nth, device, state) select id, 0, ${device}::text, 'leased' from lease
    )
    select id, seq from lease
  `.execute(db);
  const [lease] = rows;
  if (lease === undefined) return null;
  fences.issued(lease.seq);
  return { fence: { epoch, seq: lease.seq }, job, partition, shardId: lease.id, index, device };
}

/** Locks the shards before the job, like a claim. */
function closeJob(db: Database, job: string, epoch: number, count: number): Promise<boolean> {
  return inEpoch(db, job, epoch, async (tx) => {
    const counted = await sql<{ total: number }>`select total from unbegun_shards where job_id = ${job} for no key update`.execute(tx);
    const { rows } = await sql<{ spec: string }>`select spec::text from jobs where id = ${job} and ${NOT_ENDED} for no key update`.execute(
      tx,
    );
    const spec = rows[0] && (JSON.parse(rows[0].spec) as JobSpec);
    if (spec?.open === undefined || counted.rows[0]?.total !== count) return false;
    tx.send(sql`update jobs set spec = ${JSON.stringify({ ...spec, shards: { count } })}::json, outline = null where id = ${job}`);
    return true;
  });
}
