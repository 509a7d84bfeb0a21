import { sql } from 'kysely';

import type { Decided } from '../../rows.ts';
import { numbers } from '../arrays.ts';
import { unfoldWhere } from './chunks.ts';
import { inEpoch } from '../hold-epochs.ts';
import { isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

/** Stores the rule that accepted each shard, by shard index. Sealed shards stay unchanged. Locks in id order, like every transaction. */
export async function noteDecided(db: Database, job: string, epoch: number, decided: ReadonlyMap<number, Decided | null>): Promise<void> {
  if (!isJobId(job)) return;
  const entries = [...decided];
  await inEpoch(db, job, epoch, async (tx) => {
    const indexes = numbers(entries.map(([index]) => index));
    // Shards that share one row of `shard_chunks` first get rows of their own.
    await unfoldWhere(
      tx,
      sql`c.job_id = ${job} and c.state = 'provisional' and not exists (select from jobs where id = ${job} and state = 'done')
        and exists (select from unnest(${indexes}::int[]) i where i between c.first_index and c.first_index + c.shards - 1)`,
    );
    await sql`
      with note as (
        select * from unnest(
          ${indexes}::int[],
          ${entries.map(([, how]) => how?.belief ?? null)}::float8[],
          ${entries.map(([, how]) => how?.by ?? null)}::text[]
        ) d (index, belief, by)
      ), locked as (
        select s.id, note.belief, note.by from job_shards s join note on s.job_id = ${job} and s.shard_index = note.index
        where s.state = 'provisional' and not exists (select from jobs where id = ${job} and state = 'done') order by s.id for no key update of s
      )
      update job_shards s set belief = locked.belief, decided_by = locked.by from locked where s.id = locked.id
    `.execute(tx);
  });
}
