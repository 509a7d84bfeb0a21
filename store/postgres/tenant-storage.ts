import { type RawBuilder, sql } from 'kysely';

import { STORAGE_KINDS, type TenantStorage } from '#contract/data/storage.ts';
import { SERVER_JOB_MARK } from '#contract/jobs/private-job.ts';

import { MAX_LARGEST, MEASURED_MS, RESERVED_MS, type StorageLevel, type StorageMethods } from '../tenant-policy.ts';
import { ADVISORY_LOCKS } from './advisory-locks.ts';
import { KEEPS_CHECKPOINTS } from './objects.ts';
import { APPENDED_OBJECTS } from './shards/appended-shards.ts';
import { chunkedAttempts } from './shards/chunks.ts';
import { REUSED_OBJECTS } from './shards/reused-shards.ts';
import { type Database, inTransaction } from './transaction.ts';

/** The hashes that stand as whole strings in a JSON column, and other strings of that length, which no tenant owns. */
const hashesIn = (column: string) =>
  sql`(select word from unnest(string_to_array(${sql.ref(column)}::text, '"')) word where length(word) = 64)`;

/** Deletes upload reservations. It skips locked rows to avoid a deadlock; their lock holder is deleting or renewing them. */
const deleteReservations = (where: RawBuilder<unknown>) => sql`
  delete from upload_reservations where ctid = any(array(select ctid from upload_reservations r where ${where} for update skip locked))
`;

/** Deletes the upload reservations of jobs that are about to be deleted, which could otherwise count as storage until they expire. */
export function releaseUploadsOf(jobs: readonly string[]): RawBuilder<unknown> {
  const ids = sql`any(${[...jobs]}::uuid[])`;
  return deleteReservations(sql`(r.tenant, r.sha256) in (
    select j.tenant, word from jobs j, lateral ${hashesIn('j.spec')} h where j.id = ${ids}
    union all select j.tenant, a.sha256 from (${APPENDED_OBJECTS}) a join jobs j on j.id = a.job_id where j.id = ${ids}
  )`);
}

/**
 * Everything that the tenant stores: references to objects (`sha256`, as in `REFERENCED_OBJECTS`), and `bytes` in the database. The array
 * of job ids makes each branch use its index. Like stored models, the replicas of model servers do not count.
 */
function partsOf(tenant: string) {
  const ofVotes = sql`job_id, 'outputs', case when bytes is null then sha256 end, octet_length(bytes)`;
  const ofDeployment = (table: string, bytes: string) =>
    sql`select deployment, null, sum(octet_length(${sql.ref(bytes)})) from ${sql.table(table)} where deployment in (select id from deployed) group by 1`;
  return sql`
    with own as materialized (select id, deployment from jobs where tenant = ${tenant} and strpos(id::text, ${SERVER_JOB_MARK}) <> 9),
      deployed as materialized (select id, name, versions, state_bytes from deployments where tenant = ${tenant})
    select case when d.id is null then 'job' else 'deployment' end, coalesce(d.name, own.id::text), kind, sha256, bytes from (
      select id, 'inputs', word, null::bigint from jobs j, lateral ${hashesIn('j.spec')} h where tenant = ${tenant}
      union all select id, 'inputs', null, octet_length(spec::text) from jobs where tenant = ${tenant}
      union all select job_id, 'inputs', case when bytes is null then sha256 end, octet_length(bytes) from appended_shards
      union all select job_id, 'inputs', b -> 'object' ->> 'sha256', null from appended_shards, json_array_elements(bundles) b
      union all select ${ofVotes} from shard_attempts where state = 'voted'
      union all select ${ofVotes} from (${chunkedAttempts(sql`d.state = 'voted' and c.job_id in (select id from own)`)}) a
      union all select job_id, 'outputs', sha256, null from (${REUSED_OBJECTS}) r
      union all select job_id, 'outputs', null, octet_length(votes::text) from reused_shards
      union all select job_id, 'outputs', failed_files ->> 'sha256', null from attempt_reports where failed_files is not null
      union all select job_id, 'outputs', null, size from checkpoints join jobs j on j.id = job_id where ${KEEPS_CHECKPOINTS}
      union all (
        select distinct on (part ->> 'sha256') job_id, 'outputs', null::text, (part ->> 'size')::bigint
        from checkpoints, jsonb_array_elements(parts) part where job_id in (select id from own) order by part ->> 'sha256', job_id
      )
      union all select job_id, 'logs', null, octet_length(bytes) from attempt_logs
      union all select job_id, 'logs', null, pg_column_size(record) from attempt_reports where record is not null
    ) p (job, kind, sha256, bytes) join own on own.id = p.job left join deployed d on d.id = own.deployment
    where p.job = any(array(select id from own))
    union all select 'deployment', d.name, 'deployments', sha256, bytes from (
      select id, word, null::bigint from deployed d, lateral ${hashesIn('d.versions')} h
      union all select id, null, state_bytes from deployed where state_bytes > 0
      union all ${ofDeployment('deployment_messages', 'payload')}
      union all ${ofDeployment('deployment_calls', 'outcome')}
    ) p (id, sha256, bytes) join deployed d using (id)
    union all select 'schedule', name, 'inputs', word, null from schedules s, lateral ${hashesIn('s.steps')} h where tenant = ${tenant}
    union all select 'schedule', name, 'inputs', null, octet_length(steps::text) from schedules where tenant = ${tenant}
    union all select 'environment', id, 'environments', built -> 'archive' ->> 'sha256', null from environments where tenant = ${tenant}
    union all select 'file', id, 'files', sha256, null from api_files where tenant = ${tenant}
    union all select null, null, 'files', null, octet_length(r.body) from batch_results r join batches b on b.id = r.batch where b.tenant = ${tenant}
    union all select null, null, 'logs', null, octet_length(statement) from answers where tenant = ${tenant}
  `;
}

interface Measured extends Pick<TenantStorage, 'largest'> {
  readonly kinds: Partial<TenantStorage['kinds']>;
  /** The reserved uploads that something now refers to. Their reservations no longer count. */
  readonly named: string[];
}

/** An object with several kinds counts under the alphabetically first, so a job's environment counts as `environments`, not `inputs`. */
function measurement(tenant: string, at: number) {
  return sql<Measured>`
    with parts as materialized (
      select type, id, min(kind) as kind, sha256, coalesce(sum(bytes), 0) as bytes
      from (${partsOf(tenant)}) p (type, id, kind, sha256, bytes) group by type, id, sha256, case when sha256 is null then kind end
    ), owned as materialized (
      select sha256, p.kind, coalesce(w.size, o.size) as size
      from (select sha256, min(kind) as kind from parts group by sha256) p join object_owners w using (sha256) join objects o using (sha256)
      where w.tenant = ${tenant} and sha256 not in (select sha256 from stored_models)
    ), reserved as materialized (
      select sha256, size, sha256 in (
        select sha256 from owned union all select sha256 from stored_models
        union all select word from model_servers m, lateral ${hashesIn('m.server')} h
      ) as is_named
      from upload_reservations where tenant = ${tenant} and at > ${at - RESERVED_MS}
    ), kinds as (
      select kind, sum(bytes) as bytes from (
        select kind, bytes from parts union all select kind, size from owned union all select 'uploads', size from reserved where not is_named
      ) k group by kind
    ), largest as (
      select type, id, sum(p.bytes + coalesce(o.size, 0)) as bytes
      from parts p left join owned o on o.sha256 = p.sha256 and (p.type <> 'job' or o.kind <> 'environments')
      where type is not null group by type, id order by 3 desc, id limit ${MAX_LARGEST}
    )
    select coalesce((select json_object_agg(kind, bytes) from kinds), '{}') as kinds,
      coalesce((select json_agg(l order by bytes desc, id) from largest l where bytes > 0), '[]') as largest,
      array(select sha256 from reserved where is_named) as named
  `;
}

export function storageMethods(db: Database): StorageMethods {
  return {
    measureStorage: (tenant, at) =>
      inTransaction(db, async (tx) => {
        // An older measurement must not replace a newer one. The tenant's row is locked only at the end, because claims need it.
        tx.send(sql`select pg_advisory_xact_lock(${ADVISORY_LOCKS.storage}::int, hashtext(${tenant}))`);
        // Compiling this query would take longer than running it.
        tx.send(sql`set local jit = off`);
        const [measured] = (await measurement(tenant, at).execute(tx)).rows;
        const kinds = Object.fromEntries(STORAGE_KINDS.map((kind) => [kind, measured?.kinds[kind] ?? 0])) as TenantStorage['kinds'];
        const usedBytes = Object.values(kinds).reduce((sum, bytes) => sum + bytes, 0);
        // The next measurement waits at least ten times as long as this one took.
        const { rows } = await sql<{ quota: number | null }>`
          update tenants set stored_bytes = ${usedBytes - kinds.uploads},
            measure_at = ${at}::bigint + greatest(${MEASURED_MS}::int, 10000 * extract(epoch from clock_timestamp() - now()))::bigint
          where name = ${tenant} returning storage_bytes as quota
        `.execute(tx);
        tx.send(deleteReservations(sql`tenant = ${tenant} and sha256 = any(${measured?.named ?? []}::text[])`));
        return { tenant, usedBytes, quotaBytes: rows[0]?.quota ?? null, kinds, largest: measured?.largest ?? [] };
      }),
    async storageLevels() {
      const { rows } = await sql<StorageLevel & { name: string }>`
        select name, storage_bytes as "quotaBytes", stored_bytes as "storedBytes", measure_at as "measureAt" from tenants
        where storage_bytes is not null
      `.execute(db);
      return new Map(rows.map(({ name, ...level }) => [name, level]));
    },
    reserveUpload: (tenant, objects, at) =>
      inTransaction(db, async (tx) => {
        tx.send(sql`select from tenants where name = ${tenant} and storage_bytes is not null for no key update`);
        const current = sql`upload_reservations where tenant = ${tenant} and at > ${at - RESERVED_MS}`;
        const { rows } = await sql`
          with wanted as (
            select distinct * from unnest(${objects.map((o) => o.sha256)}::text[], ${objects.map((o) => o.size)}::bigint[]) w (hash, bytes)
          )
          insert into upload_reservations (tenant, sha256, size, at) select ${tenant}, hash, bytes, ${at}::bigint from wanted
          where not exists (
            select from tenants where name = ${tenant} and storage_bytes is not null
              -- The first sum is null, and so admits the objects, if all of them are reserved already.
              and (select sum(bytes) from wanted where not exists (select from ${current} and sha256 = hash and size = bytes))
                + stored_bytes + (select coalesce(sum(size), 0) from ${current}) > storage_bytes
          )
          order by hash, bytes
          on conflict (tenant, sha256, size) do update set at = excluded.at returning at
        `.execute(tx);
        tx.send(deleteReservations(sql`tenant = ${tenant} and at <= ${at - RESERVED_MS}`));
        return rows.length > 0 || objects.length === 0;
      }),
    async discardUploads(tenant, sha256) {
      await deleteReservations(sql`tenant = ${tenant} and sha256 = coalesce(${sha256 ?? null}::text, sha256)`).execute(db);
    },
  };
}
