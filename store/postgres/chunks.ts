import { sql, type RawBuilder } from 'kysely';

import type { ShardRange } from '../rows.ts';
import { numbers } from './arrays.ts';
import type { Tx } from './transaction.ts';

/**
 * Most shards are leased with their neighbours to the same devices, are voted on under one signature and are accepted together. While all goes
 * alike with them they are one row, a chunk, and one row for each device that has them; `shard_chunks` and `chunk_attempts` hold what
 * `job_shards` and `shard_attempts` would say otherwise.
 *
 *   begun ──all devices found──▶ leased ──votes on all of them──▶ voting ──all accepted, as one device has them──▶ provisional
 *     any of them ──anything else──▶ rows of their own, for good
 *
 * Nobody but this folder knows. Who reads takes both kinds of rows; who writes anything else than whole chunks unfolds them first.
 * Lock order: chunks by their first shard, then shards with rows of their own by id.
 */

/** Shards in one chunk at most: so far before a shard its chunk may begin. */
export const MOST_IN_CHUNK = 256;

/** The columns of `job_shards` that anybody reads, of shards in chunks. `where` knows the chunk as `c` and the shard's place in it as `i`. */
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

/** The same of `shard_attempts`; `where` also knows the device's row as `d`. */
export function chunkedAttempts(where: RawBuilder<unknown>) {
  return sql`
    select c.epoch, c.seq + i * c.attempts + d.nth as seq, c.job_id, c.first_id + i as shard_id, c.first_index + i as shard_index, d.device,
      d.state, c.leased_at, d.ended_at, null::text as reason, null::text as machine_class, d.signature_seq, d.places[i + 1] as place,
      encode(substring(d.sha256s from i * 32 + 1 for 32), 'hex') as sha256, d.sizes[i + 1] as size, d.bytes[i + 1] as bytes
    from shard_chunks c join chunk_attempts d on d.chunk = c.first_id cross join lateral generate_series(0, c.shards - 1) i
    where ${where}
  `;
}

/** How many votes there are in these chunks `c`. */
export function chunkedVotes(where: RawBuilder<unknown>) {
  return sql`
    select coalesce(sum(c.shards), 0)::bigint from shard_chunks c join chunk_attempts d on d.chunk = c.first_id and d.state = 'voted' where ${where}
  `;
}

/** The condition that a shard in a chunk is one of these. */
export function chunkedIn(job: string, range: ShardRange) {
  if (range === null) return sql`c.job_id = ${job}`;
  const { from, to } = typeof range === 'number' ? { from: range, to: range + 1 } : range;
  return sql`c.job_id = ${job} and c.first_index > ${from - MOST_IN_CHUNK}::bigint and c.first_index < ${to}::bigint
    and c.first_index + i >= ${from}::bigint and c.first_index + i < ${to}::bigint`;
}

/** Gives the shards of these chunks, which are locked, rows of their own. */
export function unfold(tx: Tx, chunks: readonly number[]): void {
  if (chunks.length === 0) return;
  const ids = numbers(chunks);
  tx.send(sql`
    with shards as (
      insert into job_shards (id, job_id, shard_index, state, wanted, failures, output_sha256, output_size)
      select id, job_id, shard_index, state, wanted, failures, output_sha256, output_size
      from (${chunkedShards(sql`c.first_id = any(${ids}::bigint[])`)}) s
    ), attempts as (
      insert into shard_attempts (epoch, seq, job_id, shard_id, shard_index, device, state, leased_at, ended_at, signature_seq, place, sha256, size, bytes)
      select epoch, seq, job_id, shard_id, shard_index, device, state, leased_at, ended_at, signature_seq, place, sha256, size, bytes
      from (${chunkedAttempts(sql`c.first_id = any(${ids}::bigint[])`)}) a
    ), gone as (
      delete from chunk_attempts where chunk = any(${ids}::bigint[])
    )
    delete from shard_chunks where first_id = any(${ids}::bigint[])
  `);
}

/** Locks the chunks `c` for which this holds, and unfolds them. Before any shard with a row of its own is locked. */
export async function unfoldWhere(tx: Tx, where: RawBuilder<unknown>): Promise<void> {
  const { rows } = await sql<{ id: number }>`
    select c.first_id as id from shard_chunks c where ${where} order by c.first_id for no key update
  `.execute(tx);
  unfold(
    tx,
    rows.map(({ id }) => id),
  );
}
