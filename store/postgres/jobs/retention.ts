import { sql, type RawBuilder } from 'kysely';

import { retentionEvent } from '../../erasure-events.ts';
import type { FinishedJobs, RetentionMethods, InferenceRecords } from '../../retention.ts';
import { insertAuditEvents } from '../access-log.ts';
import { orderErasures } from '../devices/erasures.ts';
import { releaseObjectsOf } from '../objects.ts';
import { isJobId } from '../rows.ts';
import { releaseUploadsOf } from '../tenant-storage.ts';
import { type Database, inTransaction } from '../transaction.ts';
import { sumEntries } from '../usage-totals.ts';

/** The states of unfinished jobs, as in the predicate of the index `jobs_open`. */
const UNFINISHED = sql`('queued', 'running', 'paused', 'sealing')`;
const FINISHED = sql`('done', 'failed', 'cancelled')`;

/** The jobs that unfinished jobs need or that retries inherited from, as text, each with the job that refers to it. */
const JOB_DEPENDENCIES = sql`
  select needed, j.id as by from jobs j, json_array_elements_text(j.spec -> 'needs') needed where j.state in ${UNFINISHED}
  union all
  select j.spec -> 'shards' ->> 'outputsOf', j.id from jobs j
  where j.state in ${UNFINISHED} and j.spec -> 'shards' ->> 'outputsOf' is not null
  union all
  select source, j.id from jobs j, json_array_elements_text(j.spec -> 'from') source
  where j.state in ${UNFINISHED} and j.spec -> 'received' is null
  union all
  select j.retry_of::text, j.id from jobs j where j.retry_of is not null
`;
const HAS_NO_DEPENDENTS = sql`not exists (select from needs n where n.needed = j.id::text)`;

/** The number of deleted jobs that are cleared together. */
const MAX_JOBS_PER_PASS = 100;
/** The number of keys that one full table scan returns. These queries have no index. */
const MAX_KEYS_PER_SCAN = 100_000;
const MAX_BATCH_ROWS = 2_000;
/** Limits a batch of logs by size too, because their deletion writes as many bytes to the write-ahead log. */
const LOG_BYTES_PER_ROW = 64 * 1024;
/** A batch of the OpenAI API may have fifty thousand results. */
const MAX_BATCHES_PER_DELETE = 5;

export function retentionMethods(db: Database): RetentionMethods {
  return {
    deleteJobs: (which, at) => deleteJobs(db, which, at),
    async finishedJobs(before) {
      const { rows } = await sql<{ n: number }>`
        with needs as materialized (${JOB_DEPENDENCIES})
        select count(*)::int as n from jobs j where j.state in ${FINISHED} and j.finished_at < ${before} and ${HAS_NO_DEPENDENTS}
      `.execute(db);
      return rows[0]?.n ?? 0;
    },
    async neededBy(job) {
      const { rows } = await sql<{ by: string }>`
        select by from (${JOB_DEPENDENCIES}) needs (needed, by) where needed = ${job} order by by limit 1
      `.execute(db);
      return rows[0]?.by ?? null;
    },
    async clearDeleted(shards, only) {
      if (await clearShards(db, shards, only)) return true;
      if (only === undefined) await clearRemainingRows(db);
      return false;
    },
    pruneInferenceRecords: (before, dryRun) => (dryRun ? countInferenceRecords(db, before) : pruneInferenceRecords(db, before)),
  };
}

function deleteJobs(db: Database, which: FinishedJobs, at: number): Promise<readonly string[]> {
  const [chosen, limit] =
    'ids' in which
      ? [sql`j.id = any(${which.ids.filter(isJobId)}::uuid[])`, which.ids.length]
      : [sql`j.finished_at < ${which.finishedBefore}`, which.limit];
  return inTransaction(db, async (tx) => {
    const locked = await sql<{ id: string }>`
      with needs as materialized (${JOB_DEPENDENCIES})
      select j.id from jobs j where j.state in ${FINISHED} and ${chosen} and ${HAS_NO_DEPENDENTS} limit ${limit} for update of j skip locked
    `.execute(tx);
    if (locked.rows.length === 0) return [];
    // Summing usage reads the jobs' rows, so it must finish before they are deleted.
    while (await sumEntries(tx));
    tx.send(releaseUploadsOf(locked.rows.map(({ id }) => id)));
    tx.send(releaseObjectsOf(locked.rows.map(({ id }) => id)));
    // A new statement sees the jobs that were created before the locks were granted.
    const { rows } = await sql<{ id: string; tenant: string; submitted_at: number }>`
      with needs as materialized (${JOB_DEPENDENCIES}),
        gone as (delete from jobs j where j.id = any(${locked.rows.map(({ id }) => id)}::uuid[]) and ${HAS_NO_DEPENDENTS}
          returning j.id, j.tenant, j.submitted_at),
        noted as (insert into deleted_jobs (job_id) select id from gone),
        unsealed as (delete from manifests m using gone where m.job_id = gone.id)
      select * from gone order by id
    `.execute(tx);
    const gone = sql`select * from json_to_recordset(${JSON.stringify(rows)}::json) as gone (id uuid, tenant text, submitted_at bigint)`;
    tx.send(orderErasures(gone, 'deleted', at));
    if ('finishedBefore' in which) tx.send(insertAuditEvents(rows.map((job) => retentionEvent(job, at))));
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
  const chunks = await inTransaction(db, (tx) =>
    sql`
      with chosen as materialized (select first_id from shard_chunks where job_id = any(${jobs}::uuid[]) limit ${limit} for update),
        attempts as (delete from chunk_attempts a using chosen where a.chunk = chosen.first_id)
      delete from shard_chunks c using chosen where c.first_id = chosen.first_id
    `.execute(tx),
  );
  if ((chunks.numAffectedRows ?? 0n) >= limit) return true;
  const { numAffectedRows = 0n } = await inTransaction(db, (tx) =>
    sql`
      with chosen as materialized (select id from job_shards where job_id = any(${jobs}::uuid[]) limit ${limit} for update),
        attempts as (delete from shard_attempts a using chosen where a.shard_id = chosen.id)
      delete from job_shards s using chosen where s.id = chosen.id
    `.execute(tx),
  );
  if (numAffectedRows < limit) await sql`update deleted_jobs set cleared = true where job_id = any(${jobs}::uuid[])`.execute(db);
  return true;
}

/** Deletes the rows that remain after the shards, and then the entry in `deleted_jobs`. */
async function clearRemainingRows(db: Database): Promise<void> {
  const { rows } = await sql`select from deleted_jobs limit 1`.execute(db);
  if (rows.length === 0) return;
  await deleteUnusedSignatures(db);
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
 * Deletes signatures that no vote refers to; one signature can cover votes of several jobs. A signature is written together with all its
 * votes, so it cannot gain a reference later. `except` keeps the planner from scanning all attempts for each signature.
 */
function deleteUnusedSignatures(db: Database): Promise<number> {
  return deleteInBatches<number>({
    find: sql`
      select seq as key from vote_signatures except (
        select signature_seq from shard_attempts where signature_seq is not null
        union all select signature_seq from chunk_attempts where signature_seq is not null
      )
    `,
    remove: (seqs) => sql`delete from vote_signatures where seq = any(${seqs}::bigint[])`,
    db,
  });
}

async function pruneInferenceRecords(db: Database, before: InferenceRecords): Promise<InferenceRecords> {
  const answers = await deleteInBatches<string>({
    find: sql`select id as key from answers where at < ${before.answers}`,
    remove: (ids) => sql`delete from answers where id = any(${ids}::text[])`,
    db,
  });
  const usage = await deleteInBatches<string>({
    find: sql`select id as key from usage where at < ${before.usage}`,
    remove: (ids) => sql`delete from usage where id = any(${ids}::text[])`,
    db,
  });
  const batches = await deleteInBatches<string>({
    find: sql`select id as key from batches where not open and created_at < ${before.batches}`,
    remove: (ids) => sql`
      with gone as (delete from batches where id = any(${ids}::text[]) returning body::json as body),
        results as (delete from batch_results where batch = any(${ids}::text[]))
      delete from api_files where id in (select body ->> 'output_file_id' from gone union all select body ->> 'error_file_id' from gone)
    `,
    batchSize: MAX_BATCHES_PER_DELETE,
    db,
  });
  return { answers, usage, batches };
}

async function countInferenceRecords(db: Database, before: InferenceRecords): Promise<InferenceRecords> {
  const { rows } = await sql<InferenceRecords>`
    select (select count(*)::int from answers where at < ${before.answers}) as answers,
      (select count(*)::int from usage where at < ${before.usage}) as usage,
      (select count(*)::int from batches where not open and created_at < ${before.batches}) as batches
  `.execute(db);
  return rows[0] ?? { answers: 0, usage: 0, batches: 0 };
}

interface BatchedDelete<Key> {
  readonly db: Database;
  /** A query with the single column `key`. */
  readonly find: RawBuilder<unknown>;
  readonly remove: (keys: readonly Key[]) => RawBuilder<unknown>;
  readonly batchSize?: number;
}

/** Finds many keys in one scan and deletes them in small batches, so that no lock is held for long. Returns the number of keys. */
async function deleteInBatches<Key>({ db, find, remove, batchSize = MAX_BATCH_ROWS }: BatchedDelete<Key>): Promise<number> {
  for (let total = 0; ;) {
    const { rows } = await sql<{ key: Key }>`${find} limit ${MAX_KEYS_PER_SCAN}`.execute(db);
    const keys = rows.map(({ key }) => key);
    for (let n = 0; n < keys.length; n += batchSize) await remove(keys.slice(n, n + batchSize)).execute(db);
    total += keys.length;
    if (keys.length < MAX_KEYS_PER_SCAN) return total;
  }
}
