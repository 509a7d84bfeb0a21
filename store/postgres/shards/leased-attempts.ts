import { sql } from 'kysely';

import type { LeasedAttempt } from '../../open-work.ts';
import { chunkedAttempts } from './chunks.ts';
import type { Database } from '../transaction.ts';

/** Starts from the attempts, because retired devices are absent too. The state is a literal, so that the planner can use a partial index. */
export async function leasedAttempts(db: Database, devices: readonly string[]): Promise<readonly LeasedAttempt[]> {
  const isWanted = sql`d.state = 'leased'
    and (d.device = any(${[...devices]}::text[]) or (select state in ('absent', 'revoked') from devices where id = d.device))`;
  const { rows } = await sql<{ epoch: number; seq: number; job: string; device: string }>`
    select d.epoch, d.seq, d.job_id as job, d.device from shard_attempts d where ${isWanted}
    union all
    select epoch, seq, job_id, device from (${chunkedAttempts(isWanted)}) a
    order by seq
  `.execute(db);
  return rows.map(({ epoch, seq, job, device }) => ({ fence: { epoch, seq }, job, device }));
}
