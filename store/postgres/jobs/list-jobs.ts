import { type RawBuilder, sql } from 'kysely';

import { PRIVATE_JOB_IDS, SERVER_JOB_MARK } from '#contract/jobs/private-job.ts';

import { type JobListQuery, type JobOutline, type ListedJob, outlineOf, SETTLED_MS } from '../../job-list.ts';
import type { JobTally } from '../../job-tally.ts';
import { findJob } from './job-rows.ts';
import { LISTED_JOB_COLUMNS, type ListedJobRecord, listedJobRow, submittedBy } from '../rows.ts';
import { tallyJobs } from './tally-jobs.ts';
import type { Database } from '../transaction.ts';

type ListedRecord = ListedJobRecord & { outline: JobOutline | null; tally: JobTally | null };

const DAY_MS = 86_400_000;

/** Where a job has the names by which lists find it, until they are indexed in its `counted`. */
const NAMES = {
  name: sql`coalesce(j.outline ->> 'name', j.spec ->> 'name')`,
  schedule: sql`coalesce(j.outline, j.spec) -> 'schedule' ->> 'name'`,
  project: sql`case when j.outline is null then j.spec -> 'project' ->> 'id' else j.outline -> 'session' ->> 'project' end`,
};

interface CacheEntry {
  readonly id: string;
  readonly outline: JobOutline;
  readonly tally: JobTally | null;
}

/**
 * A job's row caches its outline (the part of its spec that lists show) when it is first listed, and its tally (shard counts) when it is
 * listed well after its end. So listing reads no spec twice, and counts only the shards of unfinished jobs.
 */
export async function listJobs(db: Database, query: JobListQuery, at: number): Promise<readonly ListedJob[]> {
  const { tenant, limit, before, device, prefix, name, by, areOpen, ids, schedule, project, arePrivate = false } = query;
  const ofKind = sql`j.id ${arePrivate ? sql`between` : sql`not between`} ${PRIVATE_JOB_IDS[0]}::uuid and ${PRIVATE_JOB_IDS[1]}::uuid`;
  const isServer = sql`strpos(j.id::text, ${SERVER_JOB_MARK}) = 9`;
  const ofTenant = tenant === null ? sql`` : sql`and j.tenant = ${tenant} and not ${isServer}`;
  const servers = query.areServers ? sql`and ${isServer}` : sql``;
  const older = before === undefined ? sql`` : sql`and (j.submitted_at, j.id) < (${before.submittedAt}::bigint, ${before.id}::uuid)`;
  const idOf = (digit: string): RawBuilder<unknown> => sql`${prefix?.padEnd(32, digit)}::uuid`;
  const listed = prefix === undefined ? sql`j.deployment is null` : sql`j.id between ${idOf('0')} and ${idOf('f')}`;
  const owned = by === undefined ? sql`` : sql`and ${submittedBy(by)}`;
  const open = areOpen ? sql`and j.finished_at is null and j.counted is null` : sql``;
  const chosen = ids === undefined ? sql`` : sql`and j.id = any(${[...ids]}::uuid[])`;
  const newest = (more: RawBuilder<unknown>) => sql`(
    select ${LISTED_JOB_COLUMNS}, j.tally, j.outline
    from jobs j where ${listed} and ${ofKind} ${ofTenant} ${older} ${owned} ${open} ${chosen} ${servers} ${more}
    order by j.submitted_at desc, j.id desc limit ${limit}
  )`;
  const names = Object.entries({ name, schedule, project }).filter(([, value]) => value !== undefined) as [keyof typeof NAMES, string][];
  const uncounted = sql.join(
    names.map(([field, value]) => sql`and ${NAMES[field]} = ${value}`),
    sql` `,
  );
  const counted = sql.join(
    names.map(([field, value]) => sql`and j.counted ->> ${sql.lit(field)} = ${value}`),
    sql` `,
  );
  async function select(more: RawBuilder<unknown>): Promise<ListedRecord[]> {
    const named = sql`${newest(sql`and j.counted is null ${uncounted} ${more}`)} union all ${newest(sql`${counted} ${more}`)}`;
    const statement = names.length === 0 ? newest(more) : sql`${named} order by "submittedAt" desc, id desc limit ${limit}`;
    return (await sql<ListedRecord>`${statement}`.execute(db)).rows;
  }
  const rows = await (device === undefined ? select(sql``) : selectOnDevice(select, device, limit, before?.submittedAt ?? at));
  const outlines = await readOutlines(
    db,
    rows.flatMap(({ id, outline }) => (outline === null ? id : [])),
  );
  const tallies = await tallyJobs(
    db,
    rows.flatMap(({ id, tally }) => (tally === null ? id : [])),
  );
  const toCache: CacheEntry[] = [];
  const jobs = rows.flatMap((row): ListedJob | [] => {
    const outline = row.outline ?? outlines.get(row.id);
    const tally = row.tally ?? tallies.get(row.id);
    // The job was deleted in the meantime.
    if (outline === undefined || tally === undefined) return [];
    const isSettled = row.finishedAt !== null && row.finishedAt < at - SETTLED_MS;
    if (row.outline === null || (row.tally === null && isSettled)) toCache.push({ id: row.id, outline, tally: isSettled ? tally : null });
    return { ...listedJobRow(row), outline, tally };
  });
  // A failure only loses the cache, and the next list tries again.
  await writeCache(db, toCache).catch(() => {});
  return jobs;
}

/** A job's work is not older than the job, so a short period that fills the list spares reading the device's whole history. */
async function selectOnDevice(
  select: (condition: RawBuilder<unknown>) => Promise<ListedRecord[]>,
  device: string,
  limit: number,
  until: number,
): Promise<ListedRecord[]> {
  for (let days = 1; days < 1_000; days *= 3) {
    const from = until - days * DAY_MS;
    const rows = await select(sql`and j.submitted_at >= ${from} and j.id in (${jobsOfDevice(device, from - 2 * DAY_MS)})`);
    if (rows.length === limit) return rows;
  }
  return select(sql`and j.id in (${jobsOfDevice(device, -DAY_MS)})`);
}

/**
 * Only live attempts are indexed by device, so the ended ones come from the usage: its sums, and the few entries that are not summed yet.
 */
function jobsOfDevice(device: string, fromDay: number): RawBuilder<unknown> {
  return sql`
    select nullif(job, '')::uuid from device_work where device = ${device} and day >= ${fromDay}
    union select job_id from usage_entries where device = ${device}
    union select job_id from shard_attempts where device = ${device} and state in ('leased', 'suspect', 'expired')
    union select c.job_id from chunk_attempts a join shard_chunks c on c.first_id = a.chunk where a.device = ${device} and a.state = 'leased'
  `;
}

/** Reads one spec at a time, because each can have megabytes and block the event loop. */
async function readOutlines(db: Database, ids: readonly string[]): Promise<ReadonlyMap<string, JobOutline>> {
  const outlines = new Map<string, JobOutline>();
  for (const id of ids) {
    const job = await findJob(db, id);
    if (job !== null) outlines.set(id, outlineOf(job.spec));
  }
  return outlines;
}

/** Never waits: a locked row is skipped, and cached by a later list. */
async function writeCache(db: Database, jobs: readonly CacheEntry[]): Promise<void> {
  if (jobs.length === 0) return;
  await sql`
    with free as materialized (select id from jobs where id = any(${jobs.map(({ id }) => id)}::uuid[]) for no key update skip locked)
    update jobs j set outline = n.outline, tally = n.tally
    from free join json_to_recordset(${JSON.stringify(jobs)}::json) n (id uuid, outline json, tally json) using (id) where j.id = free.id
  `.execute(db);
}
