import { sql } from 'kysely';

import type { CopyRequest } from '../../claims.ts';
import { STARTED_SHARD_STATES } from '../../rules/shard-rules.ts';
import { numbers } from '../arrays.ts';
import { stateList } from '../rows.ts';
import { MAX_CHUNK_SHARDS, unfoldWhere } from '../shards/chunks.ts';
import type { Tx } from '../transaction.ts';
import type { ClaimableShard } from './lock-claimable.ts';

/**
 * Locks the shards that are to get a copy of an attempt, and returns them in the order of the requests. A request is dropped if its group
 * (the attempt and its copies) no longer has the expected number of leased attempts.
 */
export async function lockCopied(tx: Tx, copies: readonly CopyRequest[]): Promise<ClaimableShard[]> {
  const ids = numbers(copies.map(({ shardId }) => shardId));
  // Shards that share one row of `shard_chunks` first get rows of their own.
  await unfoldWhere(
    tx,
    sql`c.first_id = any(array(
      select first_id from unnest(${ids}::bigint[]) shard (id) cross join lateral (
        select first_id from shard_chunks
        where first_id > shard.id - ${MAX_CHUNK_SHARDS}::int and first_id <= shard.id and first_id + shards > shard.id offset 0
      ) chunk))`,
  );
  const locked = await sql<Pick<ClaimableShard, 'id' | 'job' | 'index' | 'state' | 'memoryMiB'>>`
    select id, job_id as job, shard_index as index, state, memory_mib as "memoryMiB" from job_shards
    where id = any(${ids}::bigint[]) and state in (${stateList(STARTED_SHARD_STATES)}) order by id for no key update skip locked
  `.execute(tx);
  // A new statement, because the previous one's snapshot is older than its locks.
  const groups = await sql<{ id: number; leased: number }>`
    select coalesce(copy_of, seq) as id, count(*) as leased from shard_attempts
    where shard_id = any(${ids}::bigint[]) and state = 'leased' group by 1
  `.execute(tx);
  const shards = new Map(locked.rows.map((shard) => [shard.id, shard]));
  const sizes = new Map(groups.rows.map(({ id, leased }) => [id, leased]));
  return copies.flatMap(({ shardId, group, leased }) => {
    const shard = shards.get(shardId);
    return shard === undefined || sizes.get(group) !== leased ? [] : { ...shard, wanted: 1, isUnbegun: false, copyOf: group };
  });
}
