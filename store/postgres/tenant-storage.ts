import { type RawBuilder, sql } from 'kysely';

import { MAX_LARGEST, STORAGE_KINDS, type TenantStorage } from '#contract/data/storage.ts';

import { MEASURED_MS, RESERVED_MS, type StorageLevel, type StorageMethods } from '../tenant-policy.ts';
import { ADVISORY_LOCKS } from './advisory-locks.ts';
import { cancelOnAbort } from './cancel-on-abort.ts';
import { APPENDED_OBJECTS } from './shards/appended-shards.ts';
import { countObjects, isCountable, KIND_OF_OWNED, SHARDS_OF_JOB } from './storage/count-storage.ts';
import { hashesIn, IS_NO_SERVER, PARTS_OF_JOB } from './storage/job-parts.ts';
import { KEEPS_CHECKPOINTS, USE_INDEXES } from './storage/references.ts';
import { type Database, inTransaction } from './transaction.ts';

/** A measurement is put off while so many rows should have been counted an hour ago, as after an upgrade. A job counts as ten shards. */
const MAX_BACKLOG = { rows: 300_000, ageMs: 3_600_000 };
const PUT_OFF_MS = 10_000;
/** Under a quota, a user's job is stored within this time of a measurement. A later job shows that the measurement is out of date. */
const ADMISSION_MS = 60_000;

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

const answersUntil = (tenant: string) => sql`(select coalesce(max(answers_until), -1) from storage_totals where tenant = ${tenant})`;

/** What the tenant stores besides its totals: references to objects (`sha256`), and `bytes` in the database. */
function partsOf(tenant: string) {
  const ofDeployment = (table: string, bytes: string) =>
    sql`select deployment, null, sum(octet_length(${sql.ref(bytes)})) from ${sql.table(table)} where deployment in (select id from deployed) group by 1`;
  return sql`
    with deployed as materialized (select id, name, versions, state_bytes from deployments where tenant = ${tenant}),
      saved as materialized (
        select c.job_id, j.deployment, c.size, c.parts, j.is_kept from checkpoints c, lateral (
          select deployment, ${KEEPS_CHECKPOINTS} as is_kept from jobs j where j.id = c.job_id and tenant = ${tenant} and ${IS_NO_SERVER} offset 0
        ) j
      )
    select case when d.id is null then 'job' else 'deployment' end, coalesce(d.name, p.job::text), kind, sha256, bytes from (
      select id, deployment, p.* from jobs j, ${PARTS_OF_JOB} p where tenant = ${tenant} and counted is null
      union all select job_id, deployment, 'outputs', null, size from saved where is_kept
      union all (
        select distinct on (part ->> 'sha256') job_id, deployment, 'outputs', null::text, (part ->> 'size')::bigint
        from saved, jsonb_array_elements(parts) part order by part ->> 'sha256', job_id
      )
    ) p (job, deployment, kind, sha256, bytes) left join deployed d on d.id = p.deployment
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
    union all select null, null, 'files', null, octet_length(r.body) from batches b, lateral (select body from batch_results where batch = b.id offset 0) r
    where b.tenant = ${tenant} and counted_bytes is null
    union all select null, null, 'files', null, octet_length(request || revision) from request_revisions where tenant = ${tenant}
    union all select null, null, 'logs', null, octet_length(statement) from answers where tenant = ${tenant} and at > ${answersUntil(tenant)}
  `;
}

interface Measured extends Pick<TenantStorage, 'largest'> {
  readonly kinds: Partial<TenantStorage['kinds']>;
  /** The reserved uploads that something now refers to. Their reservations no longer count. */
  readonly named: string[];
}

const totalsOf = (tenant: string) => sql`
  select unnest(array['inputs', 'outputs', 'logs', 'files']), unnest(array[inputs, outputs, logs, files]) from storage_totals where tenant = ${tenant}
`;

/** The last complete measurement, if a new one would have to read much of the tenant's history. One that is out of date stays due. */
function putOff(db: Database, tenant: string, at: number): Promise<TenantStorage | undefined> {
  const { rows: most, ageMs } = MAX_BACKLOG;
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    const { rows } = await sql<{ storedBytes: number; quotaBytes: number | null; uploads: number; isCurrent: boolean }>`
      select stored_bytes as "storedBytes", storage_bytes as "quotaBytes",
        storage_bytes is not null and measure_at > 0
          and not exists (
            select from jobs j where tenant = ${tenant} and submitted_at > measure_at + ${ADMISSION_MS}::bigint
              and deployment is null and ${IS_NO_SERVER}
          ) as "isCurrent",
        (select coalesce(sum(size), 0)::bigint from upload_reservations where tenant = name and at > ${at - RESERVED_MS}) as uploads
      from tenants where name = ${tenant} and ${most} <= (
        select coalesce(sum(n), 0) from (
          (select 10 + ${SHARDS_OF_JOB} from jobs j where tenant = ${tenant} and ${isCountable(at - ageMs)} limit ${most / 10})
          union all (select 1 from object_owners where tenant = ${tenant} and needs_count limit ${most})
          union all (select 1 from answers where tenant = ${tenant} and at > ${answersUntil(tenant)} and at < ${at - ageMs} limit ${most})
        ) backlog (n)
      )
    `.execute(tx);
    if (rows[0] === undefined) return undefined;
    const { storedBytes, quotaBytes, uploads, isCurrent } = rows[0];
    const earlier = { tenant, usedBytes: storedBytes + uploads, quotaBytes, kinds: allKinds({ uploads }), largest: [] };
    if (!isCurrent) return { ...earlier, isCounting: true, isUnknown: true };
    tx.send(sql`update tenants set measure_at = ${at + PUT_OFF_MS} where name = ${tenant}`);
    return { ...earlier, isCounting: true };
  });
}

function allKinds(some: Measured['kinds'] = {}): TenantStorage['kinds'] {
  return Object.fromEntries(STORAGE_KINDS.map((kind) => [kind, some[kind] ?? 0])) as TenantStorage['kinds'];
}

/** An object with several kinds counts under the alphabetically first, so a job's environment counts as `environments`, not `inputs`. */
function measurement(tenant: string, at: number) {
  return sql<Measured>`
    with parts as materialized (
      select type, id, min(kind) as kind, sha256, coalesce(sum(bytes), 0) as bytes
      from (${partsOf(tenant)}) p (type, id, kind, sha256, bytes) group by type, id, sha256, case when sha256 is null then kind end
    ), examined as (
      select sha256, min(kind) as kind from (
        select sha256, kind from parts where sha256 is not null
        union all select sha256, null from object_owners where tenant = ${tenant} and needs_count
        union all select sha256, null from stored_models
        union all select sha256, null from upload_reservations where tenant = ${tenant}
      ) p group by sha256
    ), owned as materialized (
      select o.sha256, o.counted_as, o.size, case when o.sha256 not in (select sha256 from stored_models)
        then least(e.kind, case when needs_count then ${KIND_OF_OWNED} else counted_as end) end as kind
      from examined e, lateral (select * from object_owners where sha256 = e.sha256 and tenant = ${tenant} offset 0) o
    ), reserved as materialized (
      select sha256, size, sha256 in (
        select sha256 from owned where kind is not null union all select sha256 from stored_models
        union all select word from model_servers m, lateral ${hashesIn('m.server')} h
      ) as is_named
      from upload_reservations where tenant = ${tenant} and at > ${at - RESERVED_MS}
    ), kinds as (
      select kind, sum(bytes) as bytes from (
        select kind, bytes from parts union all ${totalsOf(tenant)}
        union all select kind, size from owned union all select counted_as, -size from owned
        union all select 'uploads', size from reserved where not is_named
      ) k where kind is not null group by kind
    ), holders as materialized (
      select type, id, sum(p.bytes + coalesce(o.size, 0)) as bytes
      from parts p left join owned o on o.sha256 = p.sha256 and o.kind is not null and (p.type <> 'job' or o.kind <> 'environments')
      where type is not null group by type, id
    ), largest as (
      select type, id, sum(bytes) as bytes from (
        table holders union all select 'job', id::text, (counted ->> 'total')::bigint from jobs where id = any(
          array(select id::uuid from holders where type = 'job') || array(
            select id from jobs where tenant = ${tenant} and counted ->> 'total' is not null
            order by (counted ->> 'total')::bigint desc, id limit ${MAX_LARGEST}
          )
        )
      ) h group by type, id order by 3 desc, id limit ${MAX_LARGEST}
    )
    select coalesce((select json_object_agg(kind, bytes) from kinds), '{}') as kinds,
      coalesce((select json_agg(l order by bytes desc, id) from largest l where bytes > 0), '[]') as largest,
      array(select sha256 from reserved where is_named) as named
  `;
}

export function storageMethods(db: Database): StorageMethods {
  return {
    async measureStorage(tenant, at, signal) {
      const earlier = await putOff(db, tenant, at);
      if (earlier !== undefined) return earlier;
      while (await countObjects(db, tenant)) signal?.throwIfAborted();
      return inTransaction(db, async (tx) => {
        // An older measurement must not replace a newer one. The tenant's row is locked only at the end, because claims need it.
        tx.send(sql`select pg_advisory_xact_lock(${ADVISORY_LOCKS.storage}::int, hashtext(${tenant}))`);
        tx.send(USE_INDEXES);
        const [measured] = (await cancelOnAbort(db, tx, signal, () => measurement(tenant, at).execute(tx))).rows;
        const kinds = allKinds(measured?.kinds);
        const usedBytes = Object.values(kinds).reduce((sum, bytes) => sum + bytes, 0);
        // The next measurement waits at least ten times as long as this one took.
        const { rows } = await sql<{ quota: number | null }>`
          update tenants set stored_bytes = ${usedBytes - kinds.uploads},
            measure_at = ${at}::bigint + greatest(${MEASURED_MS}::int, 10000 * extract(epoch from clock_timestamp() - now()))::bigint
          where name = ${tenant} returning storage_bytes as quota
        `.execute(tx);
        tx.send(deleteReservations(sql`tenant = ${tenant} and sha256 = any(${measured?.named ?? []}::text[])`));
        return { tenant, usedBytes, quotaBytes: rows[0]?.quota ?? null, kinds, largest: measured?.largest ?? [] };
      });
    },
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
