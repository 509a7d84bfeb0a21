import { sql } from 'kysely';

import type { JobInterruptions } from '#contract/api/live.ts';
import type { ShardState } from '#contract/jobs/job-states.ts';

import { emptyTally, interruptionsField, type JobTally } from '../../job-tally.ts';
import { isJobId, sealedState } from '../rows.ts';
import type { Database } from '../transaction.ts';
import { interruptionsJson } from './interruptions.ts';

/**
 * Counts the shards by state and the votes (rows with a null state) of each job that exists. The join repeats the ids, because the planner
 * would otherwise scan all jobs.
 */
export async function tallyJobs(db: Database, ids: readonly string[]): Promise<ReadonlyMap<string, JobTally>> {
  const jobs = ids.filter(isJobId);
  if (jobs.length === 0) return new Map();
  const { rows } = await sql<{ job_id: string; state: ShardState | null; n: number; by_trusted: number; sums: JobInterruptions | null }>`
    select s.job_id, ${sealedState(sql`s.state`, sql`j.state`)} as state, s.n, s.by_trusted, null::json as sums from (
      select job_id, state, count(*) as n, count(*) filter (where decided_by = 'core') as by_trusted from job_shards where job_id = any(${jobs}::uuid[]) group by job_id, state
      union all
      select job_id, state, sum(shards), 0 from shard_chunks where job_id = any(${jobs}::uuid[]) group by job_id, state
      union all
      select job_id, 'pending', total - begun, 0 from unbegun_shards where job_id = any(${jobs}::uuid[])
    ) s join jobs j on j.id = s.job_id and j.id = any(${jobs}::uuid[])
    union all
    select job_id, null, count(*), 0, null from shard_attempts where job_id = any(${jobs}::uuid[]) and state = 'voted' group by job_id
    union all
    select c.job_id, null, sum(c.shards), 0, null from shard_chunks c join chunk_attempts d on d.chunk = c.first_id and d.state = 'voted'
    where c.job_id = any(${jobs}::uuid[]) group by c.job_id
    union all
    select j.id, null, 0, 0, ${interruptionsJson(sql`j.id`)} from jobs j where j.id = any(${jobs}::uuid[])
  `.execute(db);
  const tallies = new Map<string, JobTally>();
  for (const { job_id: job, state, n, by_trusted: byTrusted, sums } of rows) {
    const tally = tallies.get(job) ?? emptyTally();
    tallies.set(job, Object.assign(tally, interruptionsField(sums)));
    if (state === null) tally.votes += n;
    else tally.counts[state] += n;
    if (byTrusted > 0) tally.byTrusted = (tally.byTrusted ?? 0) + byTrusted;
  }
  return tallies;
}
