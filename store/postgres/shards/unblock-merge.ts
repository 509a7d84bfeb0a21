import { sql } from 'kysely';

import { inEpoch } from '../hold-epochs.ts';
import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

/** Makes the job's merge shard claimable. It is the only blocked shard, and a single-row update needs no lock beforehand. */
export async function unblockMerge(db: Database, id: string, epoch: number): Promise<boolean> {
  if (!isJobId(id)) return false;
  return inEpoch(db, id, epoch, async (tx) => {
    const { rows } = await sql`update job_shards set state = 'pending' where job_id = ${id} and state = 'blocked' returning id`.execute(tx);
    return rows.length === 1;
  });
}
