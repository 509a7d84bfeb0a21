import { sql } from 'kysely';

import type { ObjectRef } from '#contract/primitives.ts';

import { fencesOf } from '../../rules/fences-of.ts';
import type { AttemptUnderChange, ShardUnderChange } from '../../rules/shard-rules.ts';
import type { Change } from '../../changes.ts';
import { numbers } from '../arrays.ts';
import { MAX_CHUNK_SHARDS } from './chunks.ts';
import type { Tx } from '../transaction.ts';

/** A chunk (consecutive shards that share one row) while changes are applied. Its shards and attempts are expanded in memory. */
export interface ChunkUnderChange {
  readonly id: number;
  readonly shards: readonly ShardUnderChange[];
  readonly devices: readonly ChunkDevice[];
}

/** One device's part of a chunk. The arrays have one element per shard. */
export interface ChunkDevice {
  /** The device's position among the chunk's devices, from 0. */
  readonly nth: number;
  readonly device: string;
  readonly attempts: readonly AttemptUnderChange[];
  /** The outputs that the device voted for before these changes; null if it had not voted. */
  readonly voted: readonly ObjectRef[] | null;
}

/** Locks and reads the chunks that contain the shards of these changes, in id order. */
export async function lockChunks(tx: Tx, changes: readonly Change[]): Promise<readonly ChunkUnderChange[]> {
  const chunks = await lockRecords(tx, changes);
  if (chunks.length === 0) return [];
  // A new statement, because the previous one's snapshot is older than its locks.
  const { rows } = await sql<DeviceRecord>`
    select chunk, nth, device, state, ended_at, encode(sha256s, 'hex') as sha256s, sizes::text as sizes from chunk_attempts
    where chunk = any(${numbers(chunks.map(({ first_id: id }) => id))}::bigint[]) order by chunk, nth
  `.execute(tx);
  const devices = Map.groupBy(rows, ({ chunk }) => chunk);
  return chunks.map((chunk) => chunkOf(chunk, devices.get(chunk.first_id) ?? []));
}

interface ChunkRecord {
  first_id: number;
  job_id: string;
  first_index: number;
  shards: number;
  state: 'leased' | 'voting' | 'provisional';
  accepted: number | null;
  epoch: number;
  seq: number;
  attempts: number;
  leased_at: number;
  queued: boolean;
}

interface DeviceRecord {
  chunk: number;
  nth: number;
  device: string;
  state: 'leased' | 'voted';
  ended_at: number | null;
  sha256s: string | null;
  sizes: string | null;
}

async function lockRecords(tx: Tx, changes: readonly Change[]): Promise<readonly ChunkRecord[]> {
  const spans = spansOf(
    changes.flatMap((change) => (change.type === 'vote' ? change.vote.shardId : 'shardId' in change ? change.shardId : [])),
  );
  const fences = fencesOf(changes.filter(({ type }) => type !== 'vote'));
  // Only the last chunk that starts at or before a fence can contain it.
  const byFence = sql`|| array(
    select c.first_id from unnest(${numbers(fences.map(({ seq }) => seq))}::bigint[]) fence (seq) cross join lateral (
      select first_id, seq, attempts * shards as fences from shard_chunks where seq <= fence.seq order by seq desc limit 1
    ) c where fence.seq < c.seq + c.fences)`;
  const { rows } = await sql<ChunkRecord>`
    select first_id, job_id, first_index, shards, state, accepted, epoch, seq, attempts, leased_at, queued from shard_chunks
    where first_id = any(array(
      select c.first_id from unnest(${numbers(spans.map(([first]) => first))}::bigint[], ${numbers(spans.map(([, last]) => last))}::bigint[])
        span (first, last) cross join lateral (
        select first_id from shard_chunks
        where first_id > span.first - ${MAX_CHUNK_SHARDS}::int and first_id <= span.last and first_id + shards > span.first offset 0
      ) c) ${fences.length === 0 ? sql`` : byFence})
    order by first_id for no key update
  `.execute(tx);
  return rows;
}

/** Groups consecutive ids into ranges. */
function spansOf(ids: readonly number[]): readonly (readonly [first: number, last: number])[] {
  const spans: [number, number][] = [];
  for (const id of Float64Array.from(ids).sort()) {
    const span = spans.at(-1);
    if (span !== undefined && id <= span[1] + 1) span[1] = id;
    else spans.push([id, id]);
  }
  return spans;
}

function chunkOf(record: ChunkRecord, records: readonly DeviceRecord[]): ChunkUnderChange {
  const { first_id: id, job_id: job, first_index: firstIndex, state, accepted, leased_at: leasedAt, queued } = record;
  const offsets = Array.from({ length: record.shards }, (_, i) => i);
  const devices = records.map(({ nth, device, state: attemptState, ended_at: endedAt, ...votes }) => ({
    nth,
    device,
    voted: outputsOf(votes),
    attempts: offsets.map((i): AttemptUnderChange => {
      const fence = { epoch: record.epoch, seq: record.seq + i * record.attempts + nth };
      return { fence, shardId: id + i, device, state: attemptState, endedAt, reason: null, leasedAt, queued };
    }),
  }));
  const outputs = devices.find(({ nth }) => nth === accepted)?.voted;
  const shards = offsets.map((i): ShardUnderChange => {
    return { id: id + i, job, index: firstIndex + i, state, wanted: 0, failures: 0, output: outputs?.[i] ?? null, coreOnly: false };
  });
  return { id, shards, devices };
}

function outputsOf({ sha256s, sizes }: Pick<DeviceRecord, 'sha256s' | 'sizes'>): readonly ObjectRef[] | null {
  if (sha256s === null || sizes === null) return null;
  const digits = 64;
  return Array.from(sizes.slice(1, -1).split(','), (size, i) => ({
    sha256: sha256s.slice(i * digits, (i + 1) * digits),
    size: Number(size),
  }));
}
