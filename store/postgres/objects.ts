import { sql } from 'kysely';

import type { ObjectRef } from '#contract/primitives.ts';
import { PREPARED } from '#runtime/database/prepared-statements.ts';

import { SINGLE_USER_TIME, type ObjectMethods } from '../objects.ts';
import type { ObjectOwnerMethods } from '../object-owners.ts';
import type { Checkpoints } from './jobs/checkpoints.ts';
import { READY_SHARDS } from './rows.ts';
import { APPENDED_OBJECTS } from './shards/appended-shards.ts';
import { chunkedAttempts } from './shards/chunks.ts';
import { REUSED_OBJECTS } from './shards/reused-shards.ts';
import { type Database, inTransaction, type Tx } from './transaction.ts';

/** Whether the job `j` is unfinished, or is an interactive session whose last checkpoint is a workspace or stands for its result. */
export const KEEPS_CHECKPOINTS = sql`(j.spec->'workspace' is not null or
  (j.state <> 'done' and (j.state not in ('failed', 'cancelled') or j.spec->'publish' is not null)))`;

/** The objects of all checkpoints, with the parts of workspaces. */
export const CHECKPOINT_OBJECTS = sql`(
  select job_id, sha256 from checkpoints
  union all select job_id, part->>'sha256' from checkpoints, jsonb_array_elements(parts) part
)`;

/**
 * The strings in the spec of the job `j`. If its upload is unfinished, they include only the inputs that its tenant owns, so that the job
 * neither keeps nor releases another tenant's object, and an input that never arrived is not missed.
 */
export const SPEC_WORDS = sql`unnest(case when ${READY_SHARDS} is null then string_to_array(j.spec::text, '"') else
  string_to_array(replace(j.spec::text, j.spec ->> 'shards', ''), '"') || array(
    select sha256 from unnest(string_to_array(j.spec ->> 'shards', '"')) sha256 join object_owners w using (sha256)
    where length(sha256) = 64 and w.tenant = j.tenant
  ) end)`;

/**
 * Every object that something refers to. Anything in a spec that looks like a hash counts as a reference, so new kinds of inputs are safe
 * without a change here. Most hashes are whole JSON strings and skip the regular expression, which is many times slower. An accepted output
 * is always the output of a vote.
 */
export const REFERENCED_OBJECTS = sql`
  select unnest(case when length(word) = 64 then array[word] else array(select (regexp_matches(word, '[0-9a-f]{64}', 'g'))[1]) end) as sha256
  from jobs j cross join lateral ${SPEC_WORDS} word where length(word) >= 64
  union all select sha256 from shard_attempts where state = 'voted' and bytes is null
  union all select sha256 from (${chunkedAttempts(sql`d.state = 'voted' and d.bytes is null`)}) a
  union all select sha256 from (${REUSED_OBJECTS}) r
  union all select sha256 from (${APPENDED_OBJECTS}) i
  union all select c.sha256 from ${CHECKPOINT_OBJECTS} c join jobs j on j.id = c.job_id where ${KEEPS_CHECKPOINTS}
  union all select failed_files->>'sha256' from attempt_reports where failed_files is not null
  union all select sha256 from stored_models
  union all select chunks from stored_models
  union all select range_table from stored_models where range_table is not null
  union all select unnest(array[adapter->>'sha256', adapter->>'chunks']) from stored_models where adapter is not null
  union all select unnest(array[projector->>'sha256', projector->>'chunks']) from stored_models where projector is not null
  union all select (regexp_matches(versions::text, '[0-9a-f]{64}', 'g'))[1] from deployments
  union all select (regexp_matches(steps::text, '[0-9a-f]{64}', 'g'))[1] from schedules
  union all select (regexp_matches(server ->> 'spec', '[0-9a-f]{64}', 'g'))[1] from model_servers
  union all select sha256 from api_files
  union all select list from chunk_lists
  union all select built->'archive'->>'sha256' from environments where built is not null
`;

/** The condition that an object was last needed before `before`, or with `withReleased`, last needed by a job that is now deleted. */
function isIdle(before: number, withReleased = false) {
  if (!withReleased) return sql`recorded_at < ${before}`;
  return sql`(recorded_at < ${before} or recorded_at <= released_at)`;
}

/**
 * Sets `released_at` of the objects of jobs that are about to be deleted, to the latest time at which those can have needed them: the
 * submission or the end of the upload for uploaded inputs, and the job's end for everything else.
 */
export function releaseObjectsOf(jobs: readonly string[]) {
  const ids = sql`any(${[...jobs]}::uuid[])`;
  return sql`
    with specs as materialized (
      select spec, tenant, upload, case when spec -> 'received' is null and ${READY_SHARDS} is null
        then greatest(submitted_at, (upload ->> 'finishedAt')::numeric::bigint) else finished_at end as at
      from jobs j where id = ${ids}
    ), used (sha256, at) as (
      select word, at from specs j, ${SPEC_WORDS} word where length(word) = 64
      union all select sha256, finished_at from (
        select sha256, job_id from shard_attempts where state = 'voted' and bytes is null
        union all select sha256, job_id from (${chunkedAttempts(sql`d.state = 'voted' and d.bytes is null`)}) a
        union all select sha256, job_id from (${REUSED_OBJECTS}) r
        union all select sha256, job_id from (${APPENDED_OBJECTS}) i
        union all select sha256, job_id from ${CHECKPOINT_OBJECTS} c
        union all select failed_files->>'sha256', job_id from attempt_reports where failed_files is not null
      ) later join jobs j on j.id = job_id where job_id = ${ids}
    ), locked as materialized (
      select sha256, at from objects o join (select sha256, max(at) as at from used group by sha256) u using (sha256)
      order by sha256 for no key update of o
    )
    update objects o set released_at = greatest(released_at, at) from locked where o.sha256 = locked.sha256
  `;
}

/** Sorts by hash, so that concurrent callers with the same objects cannot deadlock. */
function sorted(objects: readonly ObjectRef[]): readonly ObjectRef[] {
  return [...new Map(objects.map((object) => [object.sha256, object])).values()].sort((a, b) => (a.sha256 < b.sha256 ? -1 : 1));
}

function asRows(objects: readonly ObjectRef[]) {
  return sql`unnest(${objects.map((o) => o.sha256)}::text[], ${objects.map((o) => o.size)}::bigint[])`;
}

function upsertObjects(objects: readonly ObjectRef[], at: number) {
  return sql`
    insert into objects (sha256, size, recorded_at) select *, ${at}::bigint from ${asRows(sorted(objects))}
    on conflict (sha256) do update set recorded_at = greatest(objects.recorded_at, excluded.recorded_at)
  `;
}

export function objectMethods(db: Database): Omit<ObjectMethods, keyof Checkpoints> & ObjectOwnerMethods {
  return {
    async recordObjects(objects, at) {
      await sql`${PREPARED} ${upsertObjects(objects, at)}`.execute(db);
    },
    async grantObjects(tenants, objects, at) {
      // An owner's row is written only under the lock of its object's row, which the sweep also takes.
      await sql`
        ${PREPARED} with recorded as (${upsertObjects(objects, at)} returning sha256)
        insert into object_owners (sha256, tenant, size)
        select sha256, tenant, size from recorded join ${asRows(sorted(objects))} given (sha256, size) using (sha256)
        cross join unnest(${[tenants].flat()}::text[]) tenant on conflict do nothing
      `.execute(db);
    },
    async ownedObjects(tenant, hashes) {
      const { rows } = await sql<{ sha256: string }>`
        select sha256 from object_owners where sha256 = any(${[...hashes]}::text[]) and tenant = ${tenant}
      `.execute(db);
      return new Set(rows.map(({ sha256 }) => sha256));
    },
    async objectsWithRows(hashes) {
      const { rows } = await sql<{ sha256: string }>`select sha256 from objects where sha256 = any(${[...hashes]}::text[])`.execute(db);
      return new Set(rows.map(({ sha256 }) => sha256));
    },
    async adoptObjects(objects, at) {
      const { rows } = await sql`
        insert into objects (sha256, size, recorded_at) select *, ${at}::bigint from ${asRows(sorted(objects))}
        on conflict (sha256) do nothing returning sha256
      `.execute(db);
      return rows.length;
    },
    async unwantedObjects(before, withReleased) {
      const { rows } = await sql<{ objects: number; bytes: number }>`
        with wanted as materialized (${REFERENCED_OBJECTS})
        select count(*)::int as objects, coalesce(sum(size), 0)::float8 as bytes from objects o
        where ${isIdle(before, withReleased)} and not exists (select from wanted w where w.sha256 = o.sha256)
      `.execute(db);
      return rows[0] ?? { objects: 0, bytes: 0 };
    },
    async findUnwanted(before, limit, withReleased) {
      const { rows } = await sql<{ sha256: string }>`
        with wanted as materialized (${REFERENCED_OBJECTS})
        select sha256 from objects o
        where ${isIdle(before, withReleased)} and not exists (select from wanted w where w.sha256 = o.sha256) limit ${limit}
      `.execute(db);
      return rows.map(({ sha256 }) => sha256);
    },
    sweepObjects: ({ before, withReleased, among }, remove) =>
      inTransaction(db, async (tx) => {
        const locked = await sql<{ sha256: string }>`
          select sha256 from objects where sha256 = any(${[...among]}::text[]) and ${isIdle(before, withReleased)} order by sha256 for update skip locked
        `.execute(tx);
        // A new statement sees what was committed before the locks were granted.
        const gone = await unwantedAmong(
          tx,
          locked.rows.map(({ sha256 }) => sha256),
        );
        if (gone.length === 0) return [];
        await remove(gone);
        await sql`
          with deleted as (delete from objects where sha256 = any(${gone.map((o) => o.sha256)}::text[]) returning sha256),
          unlisted as (delete from chunk_lists l using deleted where l.sha256 = deleted.sha256),
          unused as (delete from copy_uses c using deleted where c.sha256 = deleted.sha256)
          delete from object_owners w using deleted where w.sha256 = deleted.sha256
        `.execute(tx);
        await sql`delete from bucket_reads where object = any(${gone.map((o) => o.sha256)}::text[])`.execute(tx);
        return gone;
      }),
    async recordOwnObject({ sha256, size }) {
      const { rows } = await sql`
        insert into objects (sha256, size, recorded_at) values (${sha256}, ${size}, ${SINGLE_USER_TIME}) on conflict do nothing returning sha256
      `.execute(db);
      return rows.length === 1;
    },
    dropOwnObject: (sha256, remove) =>
      inTransaction(db, async (tx) => {
        // A concurrent user of the object waits for this row, and then sees that the bytes are gone.
        const { rows } = await sql`
          delete from objects where sha256 = ${sha256} and recorded_at = ${SINGLE_USER_TIME} returning sha256
        `.execute(tx);
        if (rows.length === 1) await remove();
        return rows.length === 1;
      }),
    async pruneCheckpoints(dryRun) {
      const isObsolete = sql`not exists (select from jobs j where j.id = c.job_id and ${KEEPS_CHECKPOINTS})`;
      const { rows } = await (
        dryRun
          ? sql`select c.device from checkpoints c where ${isObsolete}`
          : sql`delete from checkpoints c where ${isObsolete} returning c.device`
      ).execute(db);
      return rows.length;
    },
    async takeSweep(holder, { at, until, early }) {
      const { rows } = await sql`
        update sweeps set holder = ${holder}, held_until = ${until}
        where id = 1 and (holder = ${holder} or ((${early}::boolean or due_at <= ${at}) and held_until <= ${at})) returning id
      `.execute(db);
      return rows.length === 1;
    },
    async endSweep(holder, dueAt) {
      await sql`update sweeps set holder = null, held_until = 0, due_at = ${dueAt} where id = 1 and holder = ${holder}`.execute(db);
    },
  };
}

async function unwantedAmong(tx: Tx, hashes: readonly string[]): Promise<readonly ObjectRef[]> {
  if (hashes.length === 0) return [];
  const { rows } = await sql<ObjectRef>`
    with wanted as materialized (select w.sha256 from (${REFERENCED_OBJECTS}) w where w.sha256 = any(${hashes}::text[]))
    select sha256, size from objects o
    where sha256 = any(${hashes}::text[]) and not exists (select from wanted w where w.sha256 = o.sha256)
  `.execute(tx);
  return rows;
}
