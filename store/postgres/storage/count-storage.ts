import { type RawBuilder, sql } from 'kysely';

import { PRIVATE_JOB_IDS } from '#contract/jobs/private-job.ts';

import { SETTLED_MS } from '../../job-list.ts';
import { type Database, inTransaction, type Tx } from '../transaction.ts';
import { COUNT_OF_JOB, IS_NO_SERVER, PARTS_OF_JOB } from './job-parts.ts';
import { anyJob, JOBS_WITH_INPUT, JOBS_WITH_OUTPUT, USE_INDEXES } from './references.ts';
import { tenantsIn } from './tenants-in.ts';

/**
 * Moves what no longer changes into `storage_totals` (decision 0082). A measurement adds the rest to them, so it is exact at every stage.
 *
 *   a job           uncounted ──it has been finished for SETTLED_MS──▶ counted ──▶ deleted
 *   an owner's row  counted as inputs, outputs or nothing ──a job with the object is counted or deleted──▶ needs a count ──▶ counted
 *
 * Each step changes the totals in its own transaction, so a crash or a lost commit loses both or neither. Lock order: jobs, objects, owners'
 * rows by hash, totals by tenant.
 */

/** The limits of one transaction. A single job may have more shards. */
const BATCH = { jobs: 200, shards: 20_000, objects: 5_000, answers: 20_000 };

/** The jobs of requests and deployments are deleted soon after their end. */
export const isCountable = (endedBefore: number): RawBuilder<unknown> => sql`j.counted is null and j.finished_at < ${endedBefore}
  and j.deployment is null and j.id not between ${PRIVATE_JOB_IDS[0]}::uuid and ${PRIVATE_JOB_IDS[1]}::uuid`;

export const SHARDS_OF_JOB = sql`coalesce((select total from unbegun_shards where job_id = j.id), 1)`;

/** Under which kind the counted jobs of its tenant have the object of the owner's row `o`. Null if none has it. */
const IS_COUNTED_FOR_OWNER = sql`j.counted is not null and j.tenant = o.tenant and ${IS_NO_SERVER}`;
export const KIND_OF_OWNED = sql`case when ${anyJob(JOBS_WITH_INPUT, IS_COUNTED_FOR_OWNER)} then 'inputs'
  when ${anyJob(JOBS_WITH_OUTPUT, IS_COUNTED_FOR_OWNER)} then 'outputs' end`;

/** `changes` has rows of a tenant, a kind and a number of bytes. */
export function addToTotals(changes: RawBuilder<unknown>): RawBuilder<unknown> {
  const kinds = ['inputs', 'outputs', 'logs', 'files'];
  const sums = kinds.map((kind) => sql`coalesce(sum(bytes) filter (where kind = ${sql.lit(kind)}), 0)`);
  return sql`
    insert into storage_totals as t (tenant, ${sql.join(kinds.map((kind) => sql.id(kind)))})
    select tenant, ${sql.join(sums)} from (${changes}) c (tenant, kind, bytes) group by tenant order by tenant
    on conflict (tenant) do update set ${sql.join(kinds.map((kind) => sql`${sql.id(kind)} = t.${sql.id(kind)} + excluded.${sql.id(kind)}`))}
  `;
}

/** The bytes that the rows of a relation with `tenant` and `counted` have added to the totals, times `sign`. */
export const countedIn = (relation: string, sign: 1 | -1): RawBuilder<unknown> => sql`
  select tenant, kind, ${sql.lit(sign)} * (counted ->> kind)::bigint from ${sql.table(relation)}, unnest(array['inputs', 'outputs', 'logs']) kind
  where counted is not null
`;

/** For the jobs `j` that meet the condition. It also writes the rows that are marked already, so that it waits for a concurrent count. */
export const markObjectsOf = (condition: RawBuilder<unknown>): RawBuilder<unknown> => sql`
  with locked as materialized (
    select w.* from (select distinct p.sha256, j.tenant from jobs j, ${PARTS_OF_JOB} p where ${condition} and p.sha256 is not null order by 1, 2) n,
      lateral (select sha256, tenant from object_owners w where (w.sha256, w.tenant) = (n.sha256, n.tenant) for no key update) w
  )
  update object_owners w set needs_count = true from locked l where (w.sha256, w.tenant) = (l.sha256, l.tenant)
`;

/** Counts the first of the jobs `j` that `chosen` selects, or counts them again. Returns their ids, in order. */
export function countJobs(db: Database, chosen: RawBuilder<unknown>): Promise<string[]> {
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    const { rows } = await sql<{ id: string; shards: number }>`
      select id, ${SHARDS_OF_JOB} as shards from jobs j where ${chosen} limit ${BATCH.jobs} for no key update skip locked
    `.execute(tx);
    let earlier = 0;
    const ids = rows.filter(({ shards }) => (earlier += shards) - shards < BATCH.shards).map(({ id }) => id);
    if (ids.length === 0) return [];
    const isChosen = sql`j.id = any(${ids}::uuid[])`;
    tx.send(markObjectsOf(isChosen));
    tx.send(sql`
      with earlier as (select tenant, counted from jobs j where ${isChosen}),
        later as (update jobs j set counted = ${COUNT_OF_JOB} where ${isChosen} returning tenant, counted)
      ${addToTotals(sql`${countedIn('earlier', -1)} union all ${countedIn('later', 1)}`)}
    `);
    return ids;
  });
}

/** Counts some of the marked objects, of one tenant or of all. Returns whether more may be left. */
export function countObjects(db: Database, tenant?: string): Promise<boolean> {
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    const { rows } = await sql<{ sha256: string; tenant: string }>`
      select sha256, tenant from object_owners where needs_count ${tenant === undefined ? sql`` : sql`and tenant = ${tenant}`}
      order by tenant, sha256 limit ${BATCH.objects} for no key update skip locked
    `.execute(tx);
    if (rows.length === 0) return false;
    const chosen = sql`unnest(${rows.map((row) => row.sha256)}::text[], ${rows.map((row) => row.tenant)}::text[]) n (sha256, tenant)`;
    // A new statement sees the jobs that were counted or deleted before the locks were granted.
    tx.send(sql`
      with found as materialized (
        select sha256, tenant, counted_as, ${KIND_OF_OWNED} as kind, o.size from ${chosen} join object_owners o using (sha256, tenant)
      ), counted as (
        update object_owners o set counted_as = f.kind, needs_count = false from found f where (o.sha256, o.tenant) = (f.sha256, f.tenant)
      )
      ${addToTotals(sql`select tenant, kind, size from found union all select tenant, counted_as, -size from found`)}
    `);
    return rows.length === BATCH.objects;
  });
}

export function lockTotals(tx: Tx): void {
  tx.send(sql`select from storage_totals order by tenant for no key update`);
}

/** Counts the results of some finished batches. Returns whether it found any. */
async function countBatches(db: Database): Promise<boolean> {
  const { rows } = await sql`
    with counted as (
      update batches b set counted_bytes = (select coalesce(sum(octet_length(body)), 0) from batch_results where batch = b.id)
      where id in (select id from batches where counted_bytes is null and not open limit 10 for no key update skip locked)
      returning tenant, counted_bytes
    )
    ${addToTotals(sql`select tenant, 'files', counted_bytes from counted`)} returning tenant
  `.execute(db);
  return rows.length > 0;
}

/** Counts some signed completions of each tenant. Returns whether it found any. */
function countAnswers(db: Database, before: number): Promise<boolean> {
  return inTransaction(db, async (tx) => {
    tx.send(USE_INDEXES);
    tx.send(sql`insert into storage_totals (tenant) select unnest(${tenantsIn('answers')}) on conflict do nothing`);
    lockTotals(tx);
    const uncounted = sql`answers a where a.tenant = t.tenant and at > t.answers_until`;
    const { rows } = await sql`
      with next as materialized (
        select tenant, (select max(at) from (select at from ${uncounted} and at < ${before} order by at limit ${BATCH.answers}) a) as until
        from storage_totals t
      )
      update storage_totals t
      set answers_until = until, logs = logs + (select sum(octet_length(statement)) from ${uncounted} and at <= until)
      from next where next.tenant = t.tenant and until is not null returning until
    `.execute(tx);
    return rows.length > 0;
  });
}

/** One step of `countStorage`. Objects come first, so that few wait at a time. */
export async function countStorage(db: Database, at: number): Promise<boolean> {
  if (await countObjects(db)) return true;
  const before = at - SETTLED_MS;
  const tenants = tenantsIn('jobs', {}, sql`counted is null`);
  if ((await countJobs(db, sql`j.tenant = any(${tenants}) and ${isCountable(before)}`)).length > 0) return true;
  return (await countBatches(db)) || countAnswers(db, before);
}
