import { sql, type RawBuilder } from 'kysely';

import type { ObjectRef } from '#contract/primitives.ts';

import type { ShardUnderChange } from '../../rules/shard-rules.ts';
import { byteas } from '../arrays.ts';
import type { ChunkDevice, ChunkUnderChange } from './lock-chunks.ts';
import type { SignedVote } from './signed-votes.ts';
import type { Tx } from '../transaction.ts';

/** The update of a chunk (consecutive shards that share one row) whose shards still have identical states after the changes. */
interface ChunkUpdate {
  readonly id: number;
  readonly state: ShardUnderChange['state'];
  /** The `nth` of the attempt whose results were accepted. */
  readonly accepted: number | null;
  /** The new votes. */
  readonly votes: readonly DeviceVotes[];
}

interface DeviceVotes {
  readonly nth: number;
  readonly endedAt: number | null;
  readonly votes: readonly SignedVote[];
}

/** The update to write for the chunk; null if its shards now differ. */
export function chunkUpdateOf({ id, shards, devices }: ChunkUnderChange, signed: ReadonlyMap<number, SignedVote>): ChunkUpdate | null {
  const state = shards[0]?.state;
  if (state !== 'leased' && state !== 'voting' && state !== 'provisional') return null;
  if (!shards.every((shard) => shard.state === state && fitsInChunk(shard))) return null;
  const votes: DeviceVotes[] = [];
  for (const device of devices) {
    const [first] = device.attempts;
    if (first === undefined || !device.attempts.every((a) => a.state === first.state && a.endedAt === first.endedAt && a.reason === null))
      return null;
    if (device.attempts.some(({ suspendedAt, suspendedMs }) => (suspendedAt ?? suspendedMs) !== undefined)) return null;
    if (first.state === 'leased' || device.voted !== null) continue;
    const newVotes = first.state === 'voted' ? votesTogether(device, signed) : null;
    if (newVotes === null) return null;
    votes.push({ nth: device.nth, endedAt: first.endedAt, votes: newVotes });
  }
  if (state !== 'provisional') return { id, state, accepted: null, votes };
  const accepted = devices.find(({ nth, voted }) => {
    const outputs = voted ?? votes.find((one) => one.nth === nth)?.votes.map(({ vote }) => vote.output);
    return outputs !== undefined && shards.every(({ output }, i) => isSame(output, outputs[i]));
  });
  return accepted === undefined ? null : { id, state, accepted: accepted.nth, votes };
}

/** Whether the shard has had only leases and votes. */
function fitsInChunk({ wanted, failures, coreOnly, retryAt }: ShardUnderChange): boolean {
  return wanted === 0 && failures === 0 && !coreOnly && retryAt === undefined;
}

function isSame(a: ObjectRef | null, b: ObjectRef | undefined): boolean {
  return a?.sha256 === b?.sha256 && a?.size === b?.size;
}

/**
 * The device's votes on all shards of the chunk, if they share one signature, have no attachments, and their outputs are either all inline
 * or all objects. A vote that arrived alone has its Merkle path in the signature's row.
 */
function votesTogether({ attempts }: ChunkDevice, signed: ReadonlyMap<number, SignedVote>): readonly SignedVote[] | null {
  const votes = attempts.flatMap(({ fence }) => signed.get(fence.seq) ?? []);
  const [first] = votes;
  if (first === undefined || votes.length < attempts.length || votes.some(({ vote }) => vote.attachment !== undefined)) return null;
  return votes.every(({ seq, vote }) => seq === first.seq && (vote.bytes === null) === (first.vote.bytes === null)) ? votes : null;
}

/**
 * Writes the states and new votes of the chunks. `others` is a further write, which runs as part of the same statement to save a round trip.
 * Arrays are sent as PostgreSQL literals inside the JSON.
 */
export function writeChunks(tx: Tx, chunks: readonly ChunkUpdate[], others: RawBuilder<unknown> | null): void {
  if (chunks.length === 0) return others === null ? undefined : tx.send(others);
  const states = chunks.map(({ id, state, accepted }) => ({ id, state, accepted }));
  const votes = chunks.flatMap((chunk) => chunk.votes.map((one) => votesRecord(chunk.id, one)));
  tx.send(sql`
    with chunks as (
      update shard_chunks c set state = n.state, accepted = n.accepted
      from json_to_recordset(${JSON.stringify(states)}::json) n (id bigint, state text, accepted smallint) where c.first_id = n.id
    )${others === null ? sql`` : sql`, others as (${others})`}
    update chunk_attempts a set state = 'voted', ended_at = n.ended_at, signature_seq = n.signature, places = n.places, sha256s = n.sha256s,
      sizes = n.sizes, bytes = n.bytes
    from json_to_recordset(${JSON.stringify(votes)}::json) n
      (chunk bigint, nth smallint, ended_at bigint, signature bigint, places smallint[], sha256s bytea, sizes bigint[], bytes bytea[])
    where a.chunk = n.chunk and a.nth = n.nth
  `);
}

function votesRecord(chunk: number, { nth, endedAt, votes }: DeviceVotes) {
  const list = (values: readonly unknown[]): string => `{${values.join(',')}}`;
  return {
    chunk,
    nth,
    ended_at: endedAt,
    signature: votes[0]?.seq,
    places: votes[0]?.place === undefined ? null : list(votes.map(({ place }) => place?.index)),
    sha256s: `\\x${votes.map(({ vote }) => vote.output.sha256).join('')}`,
    sizes: list(votes.map(({ vote }) => vote.output.size)),
    bytes: votes[0]?.vote.bytes === null ? null : byteas(votes.map(({ vote }) => vote.bytes)),
  };
}
