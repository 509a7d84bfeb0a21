import { sql } from 'kysely';

import { type LimitedJob, NO_QUOTAS, type Quota, Quotas } from '../../rules/quota.ts';
import type { Tx } from '../transaction.ts';

/** For a row of `jobs`: whether a quota of its tenant limits its attempts. */
export const HAS_QUOTA = sql`exists (
  select from tenants t where t.name = tenant and (t.max_running is not null or t.max_gpus is not null or t.stored_bytes >= t.storage_bytes)
)`;

interface QuotaRecord {
  readonly name: string;
  readonly max_running: number | null;
  readonly max_gpus: number | null;
}

/**
 * Locks these tenants' quotas until the transaction ends, so that other coordinators' claims wait for this one. Then counts the tenants'
 * attempts in a newer snapshot, using the indexes of leased attempts, whose size is bounded by the fleet. A tenant whose storage is full may run none.
 */
export async function holdQuotas(tx: Tx, tenants: readonly string[]): Promise<Quotas> {
  if (tenants.length === 0) return NO_QUOTAS;
  const { rows } = await sql<QuotaRecord>`
    select name, case when stored_bytes >= storage_bytes then 0 else max_running end as max_running, max_gpus
    from tenants where name = any(${[...tenants]}::text[]) order by name for no key update
  `.execute(tx);
  const quotas = new Map<string, Quota>(rows.map((row) => [row.name, { maxRunning: row.max_running, maxGpus: row.max_gpus }]));
  const jobs = await sql<LimitedJob>`
    with leased as (
      select job_id, count(*) as attempts from shard_attempts where state = 'leased' group by job_id
      union all
      select c.job_id, sum(c.shards) from chunk_attempts a join shard_chunks c on c.first_id = a.chunk where a.state = 'leased' group by c.job_id
    )
    select j.id, j.tenant, coalesce(sum(l.attempts), 0)::bigint as leased,
      case when t.max_gpus is null then 0 else coalesce((j.spec #>> '{resources,gpu,count}')::int, 0) end as gpus
    from jobs j join tenants t on t.name = j.tenant left join leased l on l.job_id = j.id
    where j.tenant = any(${[...tenants]}::text[]) and j.state in ('running', 'paused')
    group by j.id, t.max_gpus
  `.execute(tx);
  return new Quotas(quotas, jobs.rows);
}

/** Waits for the claims that have counted the quotas of these jobs, and makes later ones wait until the transaction ends. */
export function lockQuotasOf(tx: Tx, jobs: readonly string[]): void {
  if (jobs.length === 0) return;
  tx.send(sql`
    select from tenants where name in (select tenant from jobs where id = any(${[...jobs]}::uuid[])) order by name for no key update
  `);
}
