import { sql } from 'kysely';

import type { LeasedAttempt } from '../../open-work.ts';
import { chunkedAttempts } from './chunks.ts';
import type { Database } from '../transaction.ts';

/** One lookup per device in the index of live attempts. The state is a literal, so that the planner can use that partial index. */
export async function leasedAttempts(db: Database, devices: readonly string[]): Promise<readonly LeasedAttempt[]> {
  const { rows } = await sql<{ epoch: number; seq: number; job: string; device: string }>`
    with gone as materialized (select id from devices where id = any(${[...devices]}::text[]) or state in ('absent', 'revoked'))
    select a.epoch, a.seq, a.job_id as job, a.device from gone join shard_attempts a on a.device = gone.id where a.state = 'leased'
    union all
    select epoch, seq, job_id, device from (${chunkedAttempts(sql`d.state = 'leased' and d.device in (select id from gone)`)}) a
    order by seq
  `.execute(db);
  return rows.map(({ epoch, seq, job, device }) => ({ fence: { epoch, seq }, job, device }));
}
