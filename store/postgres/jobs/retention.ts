import { sql, type RawBuilder } from 'kysely';

import { retentionEvent } from '../../erasure-events.ts';
import type { FinishedJobs, RetentionMethods, StorageCountMethods } from '../../retention.ts';
import { insertAuditEvents } from '../access-log.ts';
import { orderErasures } from '../devices/erasures.ts';
import { releaseObjectsOf } from '../objects.ts';
import { isJobId } from '../rows.ts';
import { addToTotals, countedIn, markObjectsOf } from '../storage/count-storage.ts';
import { USE_INDEXES } from '../storage/references.ts';
import { releaseUploadsOf } from '../tenant-storage.ts';
import { type Database, inTransaction } from '../transaction.ts';
import { sumEntries } from '../usage-totals.ts';
import { countInferenceRecords, deleteInBatches, pruneInferenceRecords } from '../storage/prune-records.ts';
import { HAS_NO_DEPENDENTS, isOld, JOB_DEPENDENCIES, previewDeletion } from '../storage/old-jobs.ts';

/** The number of deleted jobs that are cleared together. */
const MAX_JOBS_PER_PASS = 100;
/** Limits a batch of logs by size too, because their deletion writes as many bytes to the write-ahead log. */
const LOG_BYTES_PER_ROW = 64 * 1024;

export function retentionMethods(db: Database): Omit<RetentionMethods, keyof StorageCountMethods> {
  return {
    deleteJobs: (which, at) => deleteJobs(db, which, at),
    previewDeletion: (which, signal) => previewDeletion(db, which, signal),
    async neededBy(job) {
      const { rows } = await sql<{ by: string }>`
        select by from (${JOB_DEPENDENCIES}) needs (needed, by) where needed = ${job}
        union all select id from jobs where retry_of = ${isJobId(job) ? job : null}::uuid order by by limit 1
      `.execute(db);
      return rows[0]?.by ?? null;
    },
    async clearDeleted(shards, only) {
      if (await clearShards(db, shards, only)) return true;
      if (only === undefined) await clearRemainingRows(db);
      return false;
    },
    pruneInferenceRecords: (before, dryRun, scope) => (dryRun ? countInferenceRecords : pruneInferenceRecords)(db, before, scope),
  };
}

function deleteJobs(db: Database, which: FinishedJobs, at: number): Promise<readonly string[]> {
  const [chosen, limit] =
    'ids' in which
      ? [sql`j.id = any(${which.ids.filter(isJobId)}::uuid[]) and j.state in ('done', 'failed', 'cancelled')`, which.ids.length]
      : [isOld(which), which.limit];
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    const locked = await sql<{ id: string }>`
      with needs as materialized (${JOB_DEPENDENCIES})
      select j.id from jobs j where ${chosen} and ${HAS_NO_DEPENDENTS} limit ${limit} for update of j skip locked
    `.execute(tx);
    if (locked.rows.length === 0) return [];
    // Summing usage reads the jobs' rows, so it must finish before they are deleted.
    while (await sumEntries(tx));
    tx.send(releaseUploadsOf(locked.rows.map(({ id }) => id)));
    tx.send(releaseObjectsOf(locked.rows.map(({ id }) => id)));
    tx.send(markObjectsOf(sql`j.id = any(${locked.rows.map(({ id }) => id)}::uuid[]) and j.counted is not null`));
    // A new statement sees the jobs that were created before the locks were granted.
    const { rows } = await sql<{ id: string; tenant: string; name: string; submitted_at: number }>`
      with needs as materialized (${JOB_DEPENDENCIES}),
        gone as (delete from jobs j where j.id = any(${locked.rows.map(({ id }) => id)}::uuid[]) and ${HAS_NO_DEPENDENTS}
          returning j.id, j.tenant, j.submitted_at, j.counted, coalesce(j.outline ->> 'name', j.spec ->> 'name') as name),
        uncounted as (${addToTotals(countedIn('gone', -1))}),
        noted as (insert into deleted_jobs (job_id) select id from gone),
        unsealed as (delete from manifests m using gone where m.job_id = gone.id)
      select id, tenant, name, submitted_at from gone order by id
    `.execute(tx);
    const gone = sql`select * from json_to_recordset(${JSON.stringify(rows)}::json) as gone (id uuid, tenant text, submitted_at bigint)`;
    tx.send(orderErasures(gone, 'deleted', at));
    if ('finishedBefore' in which && which.request === undefined) tx.send(insertAuditEvents(rows.map((job) => retentionEvent(job, at))));
    return rows.map(({ id }) => id);
  });
}

/** Returns false if no deleted job has shards left. Locks shards before their attempts, like every other transaction. */
async function clearShards(db: Database, limit: number, only: readonly string[] | undefined): Promise<boolean> {
  const chosen = only === undefined ? sql`` : sql`and job_id = any(${[...only]}::uuid[])`;
  const { rows } = await sql<{ job_id: string }>`
    select job_id from deleted_jobs where not cleared ${chosen} order by job_id limit ${MAX_JOBS_PER_PASS}
  `.execute(db);
  if (rows.length === 0) return false;
  const jobs = rows.map(({ job_id: id }) => id);
  const logs = await sql`
    delete from attempt_logs where ctid = any(array(
      select place from (
        select ctid as place, sum(octet_length(bytes)) over (rows unbounded preceding) - octet_length(bytes) as earlier
        from attempt_logs where job_id = any(${jobs}::uuid[]) limit ${limit}
      ) chunks where earlier < ${limit * LOG_BYTES_PER_ROW}
    ))
  `.execute(db);
  if ((logs.numAffectedRows ?? 0n) > 0) return true;
  for (const table of ['attempt_reports', 'reused_shards', 'appended_shards'].map((name) => sql.table(name))) {
    const reports = await sql`
      delete from ${table} where ctid = any(array(select ctid from ${table} where job_id = any(${jobs}::uuid[]) limit ${limit}))
    `.execute(db);
    if ((reports.numAffectedRows ?? 0n) >= limit) return true;
  }
  const chunks = await deleteWithAttempts(db, {
    chosen: sql`select first_id as id from shard_chunks where job_id = any(${jobs}::uuid[]) limit ${limit}`,
    attempts: sql`chunk_attempts a using chosen where a.chunk = chosen.id`,
    owners: sql`shard_chunks c using chosen where c.first_id = chosen.id`,
  });
  if (chunks >= limit) return true;
  const shards = await deleteWithAttempts(db, {
    chosen: sql`select id from job_shards where job_id = any(${jobs}::uuid[]) limit ${limit}`,
    attempts: sql`shard_attempts a using chosen where a.shard_id = chosen.id`,
    owners: sql`job_shards s using chosen where s.id = chosen.id`,
  });
  if (shards < limit) await sql`update deleted_jobs set cleared = true where job_id = any(${jobs}::uuid[])`.execute(db);
  return true;
}

/** Deletes shards or chunks with their attempts, and the signatures that no other vote has. Returns the number of shards or chunks. */
function deleteWithAttempts(db: Database, parts: Readonly<Record<'chosen' | 'attempts' | 'owners', RawBuilder<unknown>>>): Promise<number> {
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    const { rows } = await sql<{ count: number; signatures: string[] }>`
      with chosen as materialized (${parts.chosen} for update),
        attempts as (delete from ${parts.attempts} returning signature_seq), owners as (delete from ${parts.owners})
      select count(*), array(select distinct signature_seq::text from attempts where signature_seq is not null) as signatures from chosen
    `.execute(tx);
    tx.send(sql`
      delete from vote_signatures s where seq = any(${rows[0]?.signatures ?? []}::bigint[])
        and not exists (select from shard_attempts where signature_seq = s.seq offset 0)
        and not exists (select from chunk_attempts where signature_seq = s.seq offset 0)
    `);
    return rows[0]?.count ?? 0;
  });
}

/** Deletes the rows that remain after the shards, and then the entry in `deleted_jobs`. */
async function clearRemainingRows(db: Database): Promise<void> {
  for (;;) {
    const { numAffectedRows = 0n } = await sql`
      with chosen as materialized (select job_id from deleted_jobs where cleared limit ${MAX_JOBS_PER_PASS}),
        unbegun as (delete from unbegun_shards u using chosen where u.job_id = chosen.job_id),
        refused as (delete from refused_votes r using chosen where r.job_id = chosen.job_id),
        seeded as (delete from seeded_jobs s using chosen where s.job_id = chosen.job_id),
        audited as (delete from audits a using chosen where a.job_id = chosen.job_id)
      delete from deleted_jobs d using chosen where d.job_id = chosen.job_id
    `.execute(db);
    if (numAffectedRows < MAX_JOBS_PER_PASS) return;
  }
}

/**
 * Deletes the signatures that no vote refers to, which remain if two transactions have each deleted a part of their votes. A signature is
 * written together with all its votes, so it cannot gain a reference later. It reads all votes.
 */
export function deleteUnusedSignatures(db: Database): Promise<number> {
  return deleteInBatches<number>({
    find: sql`
      select seq as key from vote_signatures except (
        select signature_seq from shard_attempts where signature_seq is not null
        union all select signature_seq from chunk_attempts where signature_seq is not null
      )
    `,
    remove: (seqs) => sql`delete from vote_signatures where seq = any(${seqs}::bigint[])`.execute(db),
    db,
  });
}
