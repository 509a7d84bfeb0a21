import { sql } from 'kysely';

import { type LimitedJob, NO_QUOTAS, Quotas, STOPPED_STATES, STOPPING_MS, type TenantLimits } from '../../rules/quota.ts';
import { stateList } from '../rows.ts';
import type { Queryable, Tx } from '../transaction.ts';

/** For a row of `jobs`: the submitter's name without the suffix of browser sessions, like `personName`. */
export const PERSON = sql`regexp_replace(submitted_by, '( [(]web UI[)])+$', '')`;

/** For a row of `jobs`: whether a quota limits its attempts. */
export const HAS_QUOTA = sql`(uses is not null or exists (
  select from tenants t where t.name = tenant and (t.max_running is not null or t.max_gpus is not null or t.stored_bytes >= t.storage_bytes)
) or exists (
  select from person_limits p where p.tenant = jobs.tenant and p.name = ${PERSON} and p.max_cores is not null
))`;

/** A row of `jobs` with `HAS_QUOTA`. */
export interface JobWithQuota {
  readonly id: string;
  readonly tenant: string;
  readonly uses: object | null;
}

/**
 * Reads the limits of these jobs, and then counts the attempts in a newer snapshot. With `lock`, other coordinators' claims wait until the
 * transaction ends. The lock on a tenant's row also covers the core limits of its people.
 */
export async function countQuotas(tx: Queryable, jobs: readonly JobWithQuota[], mode: 'lock' | 'read', at?: number): Promise<Quotas> {
  if (jobs.length === 0) return NO_QUOTAS;
  const lock = mode === 'lock' ? sql`order by name for no key update` : sql``;
  const tenants = [...new Set(jobs.map(({ tenant }) => tenant))];
  const limits = await sql<TenantLimits>`
    select name, stored_bytes >= storage_bytes is true as "isFull", max_running as "maxRunning", max_gpus as "maxGpus", (
      select coalesce(json_agg(json_build_array(p.name, max_cores)), '[]') from person_limits p where p.tenant = t.name and max_cores is not null
    ) as "maxCores"
    from tenants t where name = any(${tenants}::text[]) ${lock}
  `.execute(tx);
  const resources = jobs.some(({ uses }) => uses !== null) ? await readResources(tx, lock) : new Map<string, number>();
  const asked = jobs.map(({ id }) => id);
  return new Quotas(limits.rows, resources, await readLimitedJobs(tx, tenants, asked, at));
}

export async function readResources(tx: Queryable, ending = sql`order by name collate "C"`): Promise<Map<string, number>> {
  const { rows } = await sql<{ name: string; count: number }>`select name, count from counted_resources ${ending}`.execute(tx);
  return new Map(rows.map(({ name, count }) => [name, count]));
}

/**
 * The unfinished jobs that use counted resources, are in `asked`, or have attempts and belong to these tenants. It uses the indexes of
 * leased attempts, whose size is bounded by the fleet, and `shard_attempts_disturbed`. A spec may be large, so it is parsed only for a
 * limit. With `at`, it adds the jobs whose attempts may still be stopping.
 */
export async function readLimitedJobs(
  tx: Queryable,
  tenants: readonly string[],
  asked: readonly string[],
  at?: number,
): Promise<LimitedJob[]> {
  // The upper bound matters after the clock was set back.
  const isRecent = sql`between ${at ?? null}::bigint - ${STOPPING_MS}::int and ${at ?? null}::bigint + ${STOPPING_MS}::int`;
  const { rows } = await sql<LimitedJob>`
    with leased as (
      select job_id, sum(attempts - suspended)::int as running, sum(suspended)::int as suspended from (
        select job_id, count(*) as attempts, count(suspended_at) as suspended from shard_attempts where state = 'leased' group by job_id
        union all
        select c.job_id, sum(c.shards), 0 from chunk_attempts a join shard_chunks c on c.first_id = a.chunk where a.state = 'leased' group by c.job_id
      ) parts group by job_id
    )
    select j.id, j.tenant, ${PERSON} as person, coalesce(j.uses, '{}') as uses,
      coalesce(l.running, 0) as running, coalesce(l.suspended, 0) as suspended,
      (select count(*) from shard_attempts a where j.uses is not null and a.job_id = j.id and a.state = 'suspect' and a.reason is not null) as suspect,
      (
        select count(*) from shard_attempts a where j.uses is not null and a.job_id = j.id and a.reason is not null
          and a.state in (${stateList(STOPPED_STATES)}) and not a.end_confirmed and a.ended_at ${isRecent}
      ) as stopping,
      case when p.max_cores is null then 1 when j.spec -> 'build' is not null then 0 else coalesce((j.spec #>> '{resources,cores}')::float8, 1) end as cores,
      case when t.max_gpus is null then 0 else coalesce((j.spec #>> '{resources,gpu,count}')::int, 0) end as gpus,
      case when t.max_running is null then false else coalesce(j.spec -> 'server', j.spec -> 'forServer') is not null end as "servesModel"
    from jobs j left join leased l on l.job_id = j.id left join tenants t on t.name = j.tenant
      left join person_limits p on p.tenant = j.tenant and p.name = ${PERSON}
    where (j.state in ('queued', 'running', 'paused') or j.uses is not null and j.finished_at ${isRecent})
      and (j.uses is not null or j.id = any(${[...asked]}::uuid[]) or l.job_id is not null and j.tenant = any(${[...tenants]}::text[]))
    order by j.submitted_at, j.id
  `.execute(tx);
  return rows;
}

/** Waits for the claims that have counted the quotas of these jobs, and makes later ones wait until the transaction ends. */
export function lockQuotasOf(tx: Tx, jobs: readonly string[]): void {
  if (jobs.length === 0) return;
  tx.send(sql`
    select from tenants where name in (select tenant from jobs where id = any(${[...jobs]}::uuid[])) order by name for no key update
  `);
}
