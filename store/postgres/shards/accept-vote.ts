import { sql } from 'kysely';

import { isPrivateJob } from '#contract/jobs/private-job.ts';
import { PREPARED } from '#runtime/database/prepared-statements.ts';

import type { Change } from '../../changes.ts';
import { partitionOf } from '../../rules/partition.ts';
import { upsertUsage } from '../jobs/attempt-reports.ts';
import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

/**
 * A fast path of `commit`, in one statement, for a vote without logs or an attachment that decides its shard alone. The shard must be the only one in its
 * row of `shard_chunks`. It writes what `applyVote` and `entriesOfResult` would, and locks in the order of `commit`.
 *
 * The job's id is compared with `is not distinct from`, which cannot use an index, so that no plan scans all chunks of the job.
 *
 * Returns false if it has written nothing: for any other change, at another epoch, and if the attempt is no longer leased.
 */
export async function acceptVote(db: Database, change: Change): Promise<boolean> {
  if (change.type !== 'vote' || change.decision !== 'accept') return false;
  const { vote, partition, epoch, report, seconds = null, accepted = vote.output, restsOn = 0, reputationUpdates } = change;
  const { job, shardId, device, fence, output, bytes, at } = vote;
  if (restsOn > 0 || reputationUpdates !== undefined || accepted.sha256 !== output.sha256 || accepted.size !== output.size) return false;
  if ((vote.batch ?? vote.attachment) !== undefined || !isJobId(job) || partitionOf(job) !== partition) return false;
  if (report !== undefined && (report.job !== job || report.logs.length > 0)) return false;
  const { rows } = await sql`
    ${PREPARED}
    with owner as materialized (
      select from partitions where id = ${partition}::int and epoch = ${epoch}::bigint for share
    ), job as materialized (
      select from jobs where id = ${job}::uuid and exists (select from owner) for key share
    ), accepted as (
      update shard_chunks set state = 'provisional', accepted = 0
      where first_id = ${shardId}::bigint and exists (select from job)
        and shards = 1 and attempts = 1 and state = 'leased' and epoch = ${fence.epoch}::bigint and seq = ${fence.seq}::bigint
        and job_id is not distinct from ${job}::uuid
        and (select device from chunk_attempts where chunk = ${shardId}::bigint and nth = 0) = ${device}::text
      returning leased_at
    ), voted as (
      update chunk_attempts set state = 'voted', ended_at = ${at}::bigint, signature_seq = ${fence.seq}::bigint,
        sha256s = decode(${output.sha256}::text, 'hex'), sizes = array[${output.size}::bigint],
        bytes = case when ${bytes !== null}::boolean then array[${bytes && Buffer.from(bytes)}::bytea] end
      from accepted where chunk = ${shardId}::bigint and nth = 0
    ), signed as (
      insert into vote_signatures (seq, signature) select ${fence.seq}::bigint, ${vote.signature}::text from accepted
    ), reported as (
      ${upsertUsage(report === undefined ? [] : [report], sql`where exists (select from accepted)`)}
    ), counted as (
      insert into usage_entries (at, device, job_id, shards, used_ms, lost_ms)
      select ${at}::bigint, ${device}::text, ${job}::uuid, 1, greatest(0, least(${at}::bigint - leased_at, ${seconds}::float8 * 1000)), 0
      from accepted where ${!isPrivateJob(job)}::boolean
    )
    select from accepted
  `.execute(db);
  return rows.length > 0;
}
