import { sql } from 'kysely';

import { disputedFailure, type MachineFaultMethods, type OverruledCount } from '../../rules/machine-faults.ts';
import { ATTEMPT_COLUMNS, type AttemptRecord, attemptRow } from '../rows.ts';
import type { Database } from '../transaction.ts';

/** Queries for failures that their machine may have caused (`doubt` is `doubted`) or did cause (`overruled`). */
export function machineFaultMethods(db: Database): MachineFaultMethods {
  return {
    async faultEvidence(job) {
      const results = await sql<{ device: string; at: number }>`
        select device, max(ended_at) as at from (
          select device, ended_at from shard_attempts where job_id = ${job} and state = 'voted'
          union all
          select d.device, d.ended_at from shard_chunks c join chunk_attempts d on d.chunk = c.first_id
          where c.job_id = ${job} and d.state = 'voted'
        ) votes group by device
      `.execute(db);
      // The condition on the reason selects the index `shard_attempts_disturbed`.
      const failures = await sql<AttemptRecord>`
        select ${ATTEMPT_COLUMNS} from shard_attempts a
        where a.job_id = ${job} and a.reason is not null and a.doubt is not null order by a.ended_at, a.seq
      `.execute(db);
      return {
        lastResults: new Map(results.rows.map(({ device, at }) => [device, at])),
        failures: failures.rows.map(attemptRow).flatMap(disputedFailure),
      };
    },
    async overruledFailures(since) {
      const { rows } = await sql<OverruledCount>`
        select a.device, j.id as job, j.tenant, j.state = 'running' as "isRunning", count(*) as failures, max(a.ended_at) as at
        from shard_attempts a join jobs j on j.id = a.job_id
        where a.doubt = 'overruled' and a.ended_at >= ${since}::bigint
        group by a.device, j.id order by at desc
      `.execute(db);
      return rows;
    },
  };
}
