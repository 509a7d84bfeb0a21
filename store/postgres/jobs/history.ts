import { sql } from 'kysely';

import { NORMAL_EVENTS, NORMAL_REASONS, type HistoryQuery, type HistoryRow } from '../../history.ts';
import { marksOf } from '../../rules/attempt-rules.ts';
import { chunkedAttempts, chunkedIn } from '../shards/chunks.ts';
import { ATTEMPT_COLUMNS, type AttemptRecord, interruptionsOf, isJobId } from '../rows.ts';
import type { Database } from '../transaction.ts';

type Row = Omit<HistoryRow, 'fence'> &
  Pick<AttemptRecord, 'epoch' | 'seq' | 'state' | 'copy_of' | 'suspended_at' | 'suspended_ms' | 'doubt'>;

export async function historyOf(db: Database, job: string, { index, limit, trouble }: HistoryQuery): Promise<readonly HistoryRow[]> {
  if (!isJobId(job)) return [];
  const marks = sql`state, copy_of, suspended_at, suspended_ms, doubt`;
  const { rows } = await sql<Row>`
    with attempts as (
      select ${ATTEMPT_COLUMNS} from job_shards s join shard_attempts a on a.shard_id = s.id
      where s.job_id = ${job} and (${index}::int is null or s.shard_index = ${index}::int)
      union all
      select ${ATTEMPT_COLUMNS} from (${chunkedAttempts(chunkedIn(job, index))}) a
    ), happened as (
      select leased_at as at, shard_index as index, device, epoch, seq, 'leased' as event, null as reason, ${marks} from attempts
      union all
      select ended_at, shard_index, device, epoch, seq, state, reason, ${marks} from attempts where ended_at is not null
      union all
      select at, shard_index, device, epoch, seq, 'vote refused', refusal, null, null, null, null, null from refused_votes
      where job_id = ${job} and (${index}::int is null or shard_index = ${index}::int)
    )
    select at, index::float8 as index, device, epoch, seq, event, reason, ${marks} from happened
    where not ${trouble}::boolean or (event <> all(${[...NORMAL_EVENTS]}::text[]) and coalesce(reason, '') <> all(${[...NORMAL_REASONS]}::text[]))
    order by at desc, seq desc, event desc limit ${limit}
  `.execute(db);
  return rows.map(({ at, device, epoch, seq, event, reason, state, ...row }) => {
    return { at, index: row.index, device, fence: { epoch, seq }, event, reason, ...marksOf({ state, ...interruptionsOf(row) }) };
  });
}
