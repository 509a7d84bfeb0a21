import { sql } from 'kysely';

import type { ObjectRef } from '#contract/primitives.ts';
import { PREPARED } from '#runtime/database/prepared-statements.ts';

import { SINGLE_USER_TIME, type ObjectMethods, type SweepStatus } from '../objects.ts';
import { storableText } from '../rules/storable-text.ts';
import type { ObjectOwnerMethods } from '../object-owners.ts';
import type { Checkpoints } from './jobs/checkpoints.ts';
import { READY_SHARDS, submittedBy } from './rows.ts';
import { APPENDED_OBJECTS } from './shards/appended-shards.ts';
import { chunkedAttempts } from './shards/chunks.ts';
import { REUSED_OBJECTS } from './shards/reused-shards.ts';
import { addToTotals } from './storage/count-storage.ts';
import {
  anyJob,
  ATTACHED_OBJECTS,
  CHECKPOINT_OBJECTS,
  JOBS_WITH_OUTPUT,
  KEEPS_CHECKPOINTS,
  OTHER_OBJECTS,
  SPEC_WORDS,
  specObjects,
  unreferenced,
  USE_INDEXES,
} from './storage/references.ts';
import { type Database, inTransaction, type Tx } from './transaction.ts';

/** Every object that something refers to. It reads the whole history. An accepted output is always the output of a vote. */
export const REFERENCED_OBJECTS = sql`
  ${specObjects(sql`true`)}
  union all select sha256 from shard_attempts where state = 'voted' and bytes is null
  union all select sha256 from (${chunkedAttempts(sql`d.state = 'voted' and d.bytes is null`)}) a
  union all select sha256 from ${ATTACHED_OBJECTS} t
  union all select sha256 from (${REUSED_OBJECTS}) r
  union all select sha256 from (${APPENDED_OBJECTS}) i
  union all select failed_files->>'sha256' from attempt_reports where failed_files is not null
  union all select list from chunk_lists
  union all ${OTHER_OBJECTS}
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
        union all select sha256, job_id from ${ATTACHED_OBJECTS} t
        union all select sha256, job_id from (${REUSED_OBJECTS}) r
        union all select sha256, job_id from (${APPENDED_OBJECTS}) i
        union all select sha256, job_id from ${CHECKPOINT_OBJECTS} c
        union all select failed_files->>'sha256', job_id from attempt_reports where failed_files is not null
      ) later join jobs j on j.id = job_id where job_id = ${ids}
    ), locked as materialized (
      select sha256, at from objects o join (select sha256, max(at) as at from used group by sha256) u using (sha256)
      order by sha256 for no key update of o
    )
    update objects o set released_at = greatest(released_at, at), is_held = false from locked where o.sha256 = locked.sha256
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
      // An owner's row is written only under the lock of its object's row, which the sweep also takes. A client's upload, which
      // has a reservation, may be the missing input of a job that is counted already.
      await sql`
        ${PREPARED} with recorded as (${upsertObjects(objects, at)} returning sha256)
        insert into object_owners (sha256, tenant, size, needs_count)
        select sha256, owner, size, exists (select from upload_reservations r where (r.tenant, r.sha256) = (owner, given.sha256) offset 0)
        from recorded join ${asRows(sorted(objects))} given (sha256, size) using (sha256)
        cross join unnest(${[tenants].flat()}::text[]) owner on conflict do nothing
      `.execute(db);
    },
    async ownedObjects(tenant, hashes, madeFor) {
      const owned = sql<{
        sha256: string;
      }>`select sha256 from object_owners o where sha256 = any(${[...hashes]}::text[]) and tenant = ${tenant}`;
      if (madeFor === undefined) return new Set((await owned.execute(db)).rows.map(({ sha256 }) => sha256));
      return inTransaction(db, async (tx) => {
        tx.send(USE_INDEXES);
        const { rows } = await sql<{ sha256: string }>`
          ${owned} and (${anyJob(JOBS_WITH_OUTPUT, sql`j.tenant = ${tenant} and ${submittedBy(madeFor)}`)}
            or sha256 in (select built -> 'archive' ->> 'sha256' from environments where tenant = ${tenant}))
        `.execute(tx);
        return new Set(rows.map(({ sha256 }) => sha256));
      });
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
    unwantedObjects: (before, withReleased) =>
      inTransaction(db, async (tx) => {
        tx.send(USE_INDEXES);
        const { rows } = await sql<{ objects: number; bytes: number }>`
          select count(*)::int as objects, coalesce(sum(size), 0)::float8 as bytes
          from ${unreferenced(sql`not is_held and ${isIdle(before, withReleased)}`, true)} o
        `.execute(tx);
        return rows[0] ?? { objects: 0, bytes: 0 };
      }),
    findUnwanted: (before, limit, withReleased) =>
      inTransaction(db, async (tx) => {
        tx.send(USE_INDEXES);
        const { rows } = await sql<{ sha256: string }>`
          select sha256 from ${unreferenced(sql`not is_held and ${isIdle(before, withReleased)}`)} o limit ${limit}
        `.execute(tx);
        return rows.map(({ sha256 }) => sha256);
      }),
    sweepObjects: ({ before, withReleased, among }, remove) =>
      inTransaction(db, async (tx) => {
        tx.send(USE_INDEXES);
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
          unlisted as (delete from chunk_lists l using deleted where l.sha256 = deleted.sha256 returning list),
          lists as (select sha256 from objects where sha256 in (select list from unlisted except table deleted) for no key update skip locked),
          released as (update objects o set is_held = false from lists where o.sha256 = lists.sha256),
          disowned as (delete from object_owners o using deleted where o.sha256 = deleted.sha256 returning o.*)
          ${addToTotals(sql`select tenant, counted_as, -size from disowned where counted_as is not null`)}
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
      const isObsolete = sql`(select ${KEEPS_CHECKPOINTS} from jobs j where j.id = c.job_id) is not true`;
      const { rows } = await (
        dryRun
          ? sql`select c.device from checkpoints c where ${isObsolete}`
          : sql`delete from checkpoints c where ${isObsolete} returning c.device`
      ).execute(db);
      return rows.length;
    },
    async takeSweep(holder, { at, until, early }) {
      const isFree = sql`(held_until <= ${at} or not exists (
        select from cluster_nodes n where n.id = sweeps.holder and n.status <> 'gone' and n.lease_until > clock_timestamp()
      ))`;
      const { rows } = await sql`
        update sweeps set holder = ${holder}, held_until = ${until}
        where id = 1 and (holder = ${holder} or ((${early}::boolean or due_at <= ${at}) and ${isFree})) returning id
      `.execute(db);
      return rows.length === 1;
    },
    async endSweep(holder, dueAt, ending) {
      const problem = ending?.problem === undefined ? null : storableText(ending.problem);
      await sql`
        update sweeps set holder = null, held_until = 0, due_at = ${dueAt}, problem = ${problem},
          swept_at = coalesce(${problem === null ? (ending?.at ?? null) : null}::bigint, swept_at)
        where id = 1 and holder = ${holder}
      `.execute(db);
    },
    async sweepStatus() {
      const { rows } = await sql<SweepStatus>`select swept_at as "lastAt", problem from sweeps`.execute(db);
      return rows[0] ?? { lastAt: null, problem: null };
    },
  };
}

async function unwantedAmong(tx: Tx, hashes: readonly string[]): Promise<readonly ObjectRef[]> {
  if (hashes.length === 0) return [];
  return (await sql<ObjectRef>`select sha256, size from ${unreferenced(sql`sha256 = any(${hashes}::text[])`)} o`.execute(tx)).rows;
}
