import { sql } from 'kysely';

import {
  addFigures,
  FIGURES,
  HOUR_MS,
  MINUTE_MS,
  NO_RECORD,
  rowsOfSample,
  WHOLE_GRID,
  type GridHistoryMethods,
  type HistoryBucket,
  type RunningAttempt,
  type TenantFigures,
} from '../grid-history.ts';
import { chunkedAttempts } from './shards/chunks.ts';
import type { Database } from './transaction.ts';

const SUMS = ['samples', ...FIGURES].map((name) => ({
  field: sql.id(name),
  column: sql.id(name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)),
}));

type TenantRow = { readonly tenant: string } & Partial<TenantFigures>;

async function tenantFigures(db: Database, from: number, to: number): Promise<ReadonlyMap<string, TenantFigures>> {
  // Counts the unfinished shards directly, because `tallyJobs` would also count every vote.
  const jobs = await sql<{ id: string; tenant: string; open: number }>`
    select j.id, j.tenant, (
      (select count(*) from job_shards where job_id = j.id and state in ('pending', 'leased', 'voting'))
      + (select coalesce(sum(shards), 0) from shard_chunks where job_id = j.id and state in ('pending', 'leased', 'voting'))
      + (select coalesce(sum(total - begun), 0) from unbegun_shards where job_id = j.id)
    )::int as open
    from jobs j where j.state in ('queued', 'running')
  `.execute(db);
  // A shard stays `leased` after its attempt has ended, so the attempts decide whether it runs.
  const leases = await sql<{ job: string; shards: number }>`
    select job_id as job, sum(shards)::int as shards from (
      select job_id, count(distinct shard_id) as shards from shard_attempts where state = 'leased' group by job_id
      union all
      select job_id, shards from shard_chunks where first_id in (select chunk from chunk_attempts where state = 'leased')
    ) leased group by job_id
  `.execute(db);
  const running = new Map(leases.rows.map(({ job, shards }) => [job, shards]));
  const attempts = await sql<TenantRow>`
    select j.tenant, count(*) filter (where a.state <> 'expired') as "failedAttempts", count(*) filter (where a.state = 'expired') as "lostAttempts"
    from shard_attempts a join jobs j on j.id = a.job_id
    where a.state in ('failed', 'refused', 'expired') and a.ended_at >= ${from} and a.ended_at < ${to}
    group by j.tenant
  `.execute(db);
  // Tenant by tenant, because the index of usage starts with the tenant.
  const usage = await sql<TenantRow>`
    select t.tenant, u.* from (select distinct tenant from api_keys) t cross join lateral (
      select coalesce(sum(completion_tokens), 0)::float8 as tokens,
        coalesce(sum(requests) filter (where outcome = 'failed'), 0)::float8 as "failedCompletions"
      from usage where tenant = t.tenant and at >= ${from} and at < ${to}
    ) u
  `.execute(db);
  const all = new Map<string, TenantFigures>();
  for (const { id, tenant, open } of jobs.rows) {
    const shardsRunning = Math.min(open, running.get(id) ?? 0);
    addFigures(all, tenant, { shardsPending: open - shardsRunning, shardsRunning });
  }
  for (const row of [...attempts.rows, ...usage.rows]) addFigures(all, row.tenant, row);
  return all;
}

export function gridHistoryMethods(db: Database): GridHistoryMethods {
  return {
    tenantFigures: (from, to) => tenantFigures(db, from, to),
    async recordSample(sample, steps) {
      const columns = sql`step, at, tenant, ${sql.join(SUMS.map(({ column }) => column))}`;
      const isFirst = sql`step = ${steps[0]} and tenant = ${WHOLE_GRID}`;
      // Several coordinators may record the same sample. The whole grid's row of the finest step deduplicates it: only the coordinator that
      // inserts that row adds the sample to the other buckets.
      await sql`
        with given as (
          select * from json_to_recordset(${JSON.stringify(rowsOfSample(sample, steps))}::json)
            as given (step int, at bigint, tenant text, ${sql.join(SUMS.map(({ field }) => sql`${field} float8`))})
        ), inserted as (
          insert into history_buckets (${columns}) select * from given where ${isFirst} on conflict do nothing returning 1
        )
        insert into history_buckets as b (${columns})
        select * from given where not (${isFirst}) and exists (select from inserted) order by step, tenant
        on conflict (step, at, tenant) do update set ${sql.join(SUMS.map(({ column }) => sql`${column} = b.${column} + excluded.${column}`))}
      `.execute(db);
    },
    async historyBuckets(step, from, tenant) {
      const { rows } = await sql<HistoryBucket>`
        select at, ${sql.join(SUMS.map(({ column, field }) => sql`sum(${column})::float8 as ${field}`))} from history_buckets
        where step = ${step} and at >= ${from} ${tenant === null ? sql`` : sql`and tenant in (${WHOLE_GRID}, ${tenant})`}
        group by at order by at
      `.execute(db);
      return rows;
    },
    async pruneHistory(step, before) {
      await sql`delete from history_buckets where step = ${step} and at < ${before}`.execute(db);
    },
    async recordAvailability(minute, codes) {
      const position = sql`${(minute % HOUR_MS) / MINUTE_MS + 1}::int`;
      await sql`
        insert into device_availability as a (hour, device, minutes)
        select ${minute - (minute % HOUR_MS)}::bigint, device, overlay(repeat(${NO_RECORD}::text, 60) placing code from ${position})
        from unnest(${[...codes.keys()]}::text[], ${[...codes.values()]}::text[]) as given (device, code)
        order by device
        on conflict (hour, device) do update set minutes = overlay(a.minutes placing substr(excluded.minutes, ${position}, 1) from ${position})
      `.execute(db);
    },
    async availabilityOf(device, hours) {
      const { rows } = await sql<{ hour: number; minutes: string }>`
        select hour, minutes from device_availability where hour = any(${[...hours]}::bigint[]) and device = ${device}
      `.execute(db);
      return new Map(rows.map(({ hour, minutes }) => [hour, minutes]));
    },
    async pruneAvailability(before) {
      await sql`delete from device_availability where hour < ${before}`.execute(db);
    },
    async runningAttempts(device) {
      const { rows } = await sql<RunningAttempt>`
        select a.job_id as job, j.tenant, a.shard_index as shard, a.leased_at as "leasedAt", a.suspended_at is not null as suspended from (
          select seq, job_id, shard_index, leased_at, suspended_at from shard_attempts where device = ${device} and state = 'leased'
          union all
          select seq, job_id, shard_index, leased_at, null from (${chunkedAttempts(sql`d.state = 'leased' and d.device = ${device}`)}) chunked
        ) a join jobs j on j.id = a.job_id order by a.seq
      `.execute(db);
      return rows.map(({ suspended, ...row }) => ({ ...row, ...(suspended && { suspended }) }));
    },
    async lowestReputations() {
      const { rows } = await sql<{ device: string; belief: number; quarantined: boolean }>`
        select device, min(a / (a + b)) as belief, bool_or(quarantine is not null) as quarantined
        from device_reputation where device in (select id from devices where not retired) group by device
      `.execute(db);
      return new Map(rows.map(({ device, ...lowest }) => [device, lowest]));
    },
  };
}
