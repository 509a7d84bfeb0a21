import { sql } from 'kysely';

import type { LeasedAttempt } from '../../open-work.ts';
import { chunkedAttempts } from './chunks.ts';
import type { Database } from '../transaction.ts';

/**
 * The attempts that are leased to these devices, or to absent or revoked ones. The query starts from the attempts, because the absent
 * devices include all retired ones. The state is a literal, so that the planner can use a partial index.
 */
export async function leasedAttempts(db: Database, devices: readonly string[]): Promise<readonly LeasedAttempt[]> {
  const isWanted = sql`d.state = 'leased'
    and (d.device = any(${[...devices]}::text[]) or (select state in ('absent', 'revoked') from devices where id = d.device))`;
  const { rows } = await sql<{ epoch: number; seq: number; job: string; device: string }>`
    select d.epoch, d.seq, d.job_id as job, d.device from shard_attempts d where ${isWanted}
    union all
    select epoch, seq, job_id, device from (${chunkedAttempts(isWanted)}) a
    order by seq
  `.execute(db);
  const present = new Set(devices);
  const sessions = await sessionsAmong(db, new Set(rows.flatMap(({ job, device }) => (present.has(device) ? [] : job))));
  return rows.map(({ epoch, seq, job, device }) => ({
    fence: { epoch, seq },
    job,
    device,
    ...(sessions.has(job) && !present.has(device) && { awaitsDevice: true }),
  }));
}

/** The jobs that are interactive sessions, which publish ports. */
async function sessionsAmong(db: Database, jobs: ReadonlySet<string>): Promise<ReadonlySet<string>> {
  if (jobs.size === 0) return jobs;
  const { rows } = await sql<{ id: string }>`select id from jobs where id = any(${[...jobs]}) and spec->'publish' is not null`.execute(db);
  return new Set(rows.map(({ id }) => id));
}
