import { sql, type RawBuilder } from 'kysely';

import type { ShardRange } from '../../rows.ts';
import { numbers } from '../arrays.ts';
import type { Tx } from '../transaction.ts';

/**
 * Most shards are leased with their neighbours to the same devices, voted on under one signature and accepted together. While their states
 * stay identical, they are stored as one row (a chunk) plus one row per device. `shard_chunks` and `chunk_attempts` then hold what
 * `job_shards` and `shard_attempts` would.
 *
 *   new ──all devices found──▶ leased ──votes on all shards──▶ voting ──one device's results all accepted──▶ provisional
 *   any state ──any other change──▶ individual rows, permanently
 *
 * Chunks are private to this folder. Readers combine both kinds of rows, and a writer that changes only part of a chunk unfolds it first.
 * Lock order: chunks by their first shard, then individual shards by id.
 */

/** The maximum number of shards in a chunk. It bounds how far before a shard its chunk can start. */
export const MAX_CHUNK_SHARDS = 256;

/** Expands chunks into rows like those of `job_shards`. In `where`, the chunk is `c` and the shard's offset in it is `i`. */
export function chunkedShards(where: RawBuilder<unknown>) {
  return sql`
    select c.first_id + i as id, c.job_id, c.first_index + i as shard_index, c.state, 0 as wanted, 0 as failures,
      encode(substring(o.sha256s from i * 32 + 1 for 32), 'hex') as output_sha256, o.sizes[i + 1] as output_size, false as core_only,
      null::float8 as belief, null::text as decided_by, null::bigint as retry_at
    from shard_chunks c cross join lateral generate_series(0, c.shards - 1) i
      left join chunk_attempts o on o.chunk = c.first_id and o.nth = c.accepted
    where ${where}
  `;
}

/** Expands chunks into rows like those of `shard_attempts`. `where` can also use the device's row `d`. */
export function chunkedAttempts(where: RawBuilder<unknown>) {
  return sql`
    select c.epoch, c.seq + i * c.attempts + d.nth as seq, c.job_id, c.first_id + i as shard_id, c.first_index + i as shard_index, d.device,
      d.state, c.leased_at, d.ended_at, null::text as reason, null::jsonb as failure, null::text as machine_class,
      d.signature_seq, d.places[i + 1] as place,
      encode(substring(d.sha256s from i * 32 + 1 for 32), 'hex') as sha256, d.sizes[i + 1] as size, d.bytes[i + 1] as bytes,
      c.queued, null::bigint as copy_of, null::bigint as suspended_at, null::bigint as suspended_ms, null::text as doubt
    from shard_chunks c join chunk_attempts d on d.chunk = c.first_id cross join lateral generate_series(0, c.shards - 1) i
    where ${where}
  `;
}

/** Counts the votes in the chunks `c` that match. */
export function chunkedVotes(where: RawBuilder<unknown>) {
  return sql`
    select coalesce(sum(c.shards), 0)::bigint from shard_chunks c join chunk_attempts d on d.chunk = c.first_id and d.state = 'voted' where ${where}
  `;
}

/** The condition that a chunked shard is in the range. */
export function chunkedIn(job: string, range: ShardRange) {
  if (range === null) return sql`c.job_id = ${job}`;
  const { from, to } = typeof range === 'number' ? { from: range, to: range + 1 } : range;
  return sql`c.job_id = ${job} and c.first_index > ${from - MAX_CHUNK_SHARDS}::bigint and c.first_index < ${to}::bigint
    and c.first_index + i >= ${from}::bigint and c.first_index + i < ${to}::bigint`;
}

/** Converts these chunks, which must be locked, into individual rows. */
export function unfold(tx: Tx, chunks: readonly number[]): void {
  if (chunks.length === 0) return;
  const ids = numbers(chunks);
  tx.send(sql`
    with shards as (
      insert into job_shards (id, job_id, shard_index, state, wanted, failures, output_sha256, output_size)
      select id, job_id, shard_index, state, wanted, failures, output_sha256, output_size
      from (${chunkedShards(sql`c.first_id = any(${ids}::bigint[])`)}) s
    ), attempts as (
      insert into shard_attempts (epoch, seq, job_id, shard_id, shard_index, device, state, leased_at, ended_at, signature_seq, place, sha256, size, bytes,
        queued)
      select epoch, seq, job_id, shard_id, shard_index, device, state, leased_at, ended_at, signature_seq, place, sha256, size, bytes, queued
      from (${chunkedAttempts(sql`c.first_id = any(${ids}::bigint[])`)}) a
    ), gone as (
      delete from chunk_attempts where chunk = any(${ids}::bigint[])
    )
    delete from shard_chunks where first_id = any(${ids}::bigint[])
  `);
}

/** Locks and unfolds the chunks `c` that match. Call it before locking any individual shard. */
export async function unfoldWhere(tx: Tx, where: RawBuilder<unknown>): Promise<void> {
  const { rows } = await sql<{ id: number }>`
    select c.first_id as id from shard_chunks c where ${where} order by c.first_id for no key update
  `.execute(tx);
  unfold(
    tx,
    rows.map(({ id }) => id),
  );
}
