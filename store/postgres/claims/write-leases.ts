import { sql, type RawBuilder } from 'kysely';

import type { AdmittedCandidate } from '../../rules/claim-rules.ts';
import type { ClaimRequest, Lease } from '../../claims.ts';
import { queuedJobs } from '../../rules/usage-rules.ts';
import { numbers, strings } from '../arrays.ts';
import { inChunks, type LeasedChunk } from './leased-chunks.ts';
import type { ClaimableShard } from './lock-claimable.ts';
import type { Tx } from '../transaction.ts';

interface Claiming extends Pick<ClaimRequest, 'epochs' | 'at'> {
  /** Sequence numbers for fences, at least one per lease. */
  readonly fences: readonly number[];
}

/** Writes a claim's leases in one statement. `claimable` are the shards that the claim has locked. */
export function writeLeases(
  tx: Tx,
  claimable: readonly ClaimableShard[],
  leases: readonly AdmittedCandidate[],
  { epochs, at, fences }: Claiming,
): readonly Lease[] {
  const written = leases.map(({ candidate, device, machineClass }, n): Lease => {
    const { shardId, job, partition, index, copyOf } = candidate;
    const epoch = epochs.get(partition);
    const seq = fences[n];
    if (epoch === undefined || seq === undefined) throw new Error(`The lease of shard ${shardId} has no fence.`);
    const lease = { fence: { epoch, seq }, job, partition, shardId, index, device };
    return { ...lease, ...(machineClass !== undefined && { machineClass }), ...(copyOf !== undefined && { copyOf }) };
  });
  const unbegun = claimable.filter(({ isUnbegun }) => isUnbegun);
  const { chunks, others } = inChunks(written, new Map(unbegun.map((shard) => [shard.id, shard.wanted])));
  const chunked = new Set(chunks.flatMap(({ shards }) => shards.map(({ shardId }) => shardId)));
  const leaseCounts = new Map<number, number>();
  for (const { shardId, copyOf } of written) if (copyOf === undefined) leaseCounts.set(shardId, (leaseCounts.get(shardId) ?? 0) + 1);
  const queued = strings([...queuedJobs(leases)]);
  const parts = [
    ...newAttempts(others, at, queued),
    ...newChunks(chunks, at, queued),
    ...reduceWanted(
      claimable.filter(({ id, isUnbegun }) => !isUnbegun && leaseCounts.has(id)),
      leaseCounts,
    ),
    ...insertShardRows(unbegun, leaseCounts, chunked),
  ];
  tx.send(sql`with ${sql.join(parts)} select`);
  return written;
}

/** `queued` is the array of the jobs whose leases are queued. */
function newAttempts(leases: readonly Lease[], at: number, queued: string): RawBuilder<unknown>[] {
  if (leases.length === 0) return [];
  return [
    sql`attempts as (
      insert into shard_attempts (epoch, seq, job_id, shard_id, shard_index, device, machine_class, copy_of, state, leased_at, queued)
      select *, 'leased', ${at}::bigint, job = any(${queued}::uuid[]) from unnest(
        ${numbers(leases.map(({ fence }) => fence.epoch))}::bigint[],
        ${numbers(leases.map(({ fence }) => fence.seq))}::bigint[],
        ${strings(leases.map(({ job }) => job))}::uuid[],
        ${numbers(leases.map(({ shardId }) => shardId))}::bigint[],
        ${numbers(leases.map(({ index }) => index))}::int[],
        ${leases.map(({ device }) => device)}::text[],
        ${leases.map(({ machineClass }) => machineClass ?? null)}::text[],
        ${numbers(leases.map(({ copyOf }) => copyOf ?? null))}::bigint[]
      ) n (epoch, seq, job)
    )`,
  ];
}

/** A chunk is one row for consecutive shards that were leased to the same devices. */
function newChunks(chunks: readonly LeasedChunk[], at: number, queued: string): RawBuilder<unknown>[] {
  if (chunks.length === 0) return [];
  const records = chunks.map(({ shards: [first, ...rest], devices }) => {
    const { shardId, job, index, fence } = first;
    return { id: shardId, job, first: index, shards: rest.length + 1, ...fence, attempts: devices.length, devices };
  });
  return [
    sql`leased as materialized (
      select * from json_to_recordset(${JSON.stringify(records)}::json)
        c (id bigint, job uuid, first int, shards smallint, epoch bigint, seq bigint, attempts smallint, devices json)
    )`,
    sql`chunks as (
      insert into shard_chunks (first_id, job_id, first_index, shards, state, epoch, seq, attempts, leased_at, queued)
      select id, job, first, shards, 'leased', epoch, seq, attempts, ${at}::bigint, job = any(${queued}::uuid[]) from leased
    )`,
    sql`devices as (
      insert into chunk_attempts (chunk, nth, device, state)
      select id, n - 1, device, 'leased' from leased cross join lateral json_array_elements_text(devices) with ordinality d (device, n)
    )`,
  ];
}

/** For shards that have rows: lowers `wanted`, the number of attempts still needed, by their new leases (`leaseCounts`). */
function reduceWanted(shards: readonly ClaimableShard[], leaseCounts: ReadonlyMap<number, number>): RawBuilder<unknown>[] {
  if (shards.length === 0) return [];
  return [
    sql`shards as (
      update job_shards s set wanted = s.wanted - l.taken, state = case when s.state = 'pending' then 'leased' else s.state end
      from unnest(${numbers(shards.map(({ id }) => id))}::bigint[], ${numbers(shards.map(({ id }) => leaseCounts.get(id) ?? 0))}::int[])
        l (id, taken)
      where s.id = l.id
    )`,
  ];
}

/** Inserts rows for unchunked shards that are leased for the first time, and for skipped shards before them. */
function insertShardRows(
  unbegun: readonly ClaimableShard[],
  leaseCounts: ReadonlyMap<number, number>,
  chunked: ReadonlySet<number>,
): RawBuilder<unknown>[] {
  const ends = new Map<string, number>();
  for (const { id, job, index } of unbegun) if (leaseCounts.has(id)) ends.set(job, index + 1);
  if (ends.size === 0) return [];
  const shards = unbegun.filter(({ id, job, index }) => !chunked.has(id) && index < (ends.get(job) ?? 0));
  return [
    sql`begun as (
      insert into job_shards (id, job_id, shard_index, state, wanted, failures) select *, 0 from unnest(
        ${numbers(shards.map(({ id }) => id))}::bigint[],
        ${strings(shards.map(({ job }) => job))}::uuid[],
        ${numbers(shards.map(({ index }) => index))}::int[],
        ${strings(shards.map(({ id }) => (leaseCounts.has(id) ? 'leased' : 'pending')))}::text[],
        ${numbers(shards.map(({ id, wanted }) => wanted - (leaseCounts.get(id) ?? 0)))}::int[]
      )
    )`,
    sql`unbegun as (
      update unbegun_shards u set begun = l.begun
      from unnest(${strings([...ends.keys()])}::uuid[], ${numbers([...ends.values()])}::int[]) l (job_id, begun) where u.job_id = l.job_id
    )`,
  ];
}
