import { sql } from 'kysely';

import { STARTED_SHARD_STATES } from '../../rules/shard-rules.ts';
import { ADVISORY_LOCKS } from '../advisory-locks.ts';
import { strings } from '../arrays.ts';
import { stateList } from '../rows.ts';
import type { Tx } from '../transaction.ts';

/**
 * How many more attempts each of these jobs with `maxParallel` may start. The count is valid until the transaction ends, because other
 * claims skip a locked job. A job that another claim has locked gets 0.
 */
export async function holdParallelCapacity(tx: Tx, jobs: readonly string[]): Promise<ReadonlyMap<string, number>> {
  const capacities = new Map(jobs.map((id) => [id, 0]));
  if (jobs.length === 0) return capacities;
  const held = await sql<{ id: string }>`
    select id from unnest(${strings(jobs)}::uuid[]) job (id)
    where pg_try_advisory_xact_lock(${sql.lit(ADVISORY_LOCKS.parallelLimit)}, hashtext(id::text))
  `.execute(tx);
  // A new statement sees the leases of the claim that held the lock before.
  const { rows } = await sql<{ id: string; capacity: number }>`
    select j.id, (j.max_parallel - (
      select count(*) from shard_attempts a join job_shards s on s.id = a.shard_id
      where a.job_id = j.id and a.state = 'leased' and s.state in (${stateList(STARTED_SHARD_STATES)})
    ) - (
      select coalesce(sum(c.shards), 0) from chunk_attempts a join shard_chunks c on c.first_id = a.chunk
      where c.job_id = j.id and a.state = 'leased' and c.state in (${stateList(STARTED_SHARD_STATES)})
    ))::int as capacity
    from jobs j where j.id = any(${strings(held.rows.map(({ id }) => id))}::uuid[])
  `.execute(tx);
  for (const { id, capacity } of rows) capacities.set(id, Math.max(0, capacity));
  return capacities;
}
