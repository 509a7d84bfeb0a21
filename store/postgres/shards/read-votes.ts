import { sql, type RawBuilder } from 'kysely';

import type { VoteBatch } from '#contract/receipts/vote-batch.ts';

import type { ShardRange, VoteRow } from '../../rows.ts';
import { byShardAndTime } from '../../rules/vote-order.ts';
import { chunkedAttempts, chunkedIn } from './chunks.ts';
import { inRange } from '../in-range.ts';
import { type AttemptRecord, isJobId } from '../rows.ts';
import type { Queryable } from '../transaction.ts';

/** Includes refused votes. */
export async function votesOf(db: Queryable, job: string, range: ShardRange): Promise<readonly VoteRow[]> {
  if (!isJobId(job)) return [];
  const counted = await readVotes(db, {
    attempts: sql`shard_attempts a where a.job_id = ${job} ${inRange(sql.ref('a.shard_index'), range)}`,
    chunked: chunkedIn(job, range),
  });
  const refused = await readRefused(db, job, range);
  return [...counted, ...refused].sort(byShardAndTime);
}

interface VoteRecord extends Pick<AttemptRecord, 'epoch' | 'seq' | 'job_id' | 'shard_id' | 'shard_index' | 'device' | 'machine_class'> {
  sha256: string;
  size: number;
  bytes: Uint8Array | null;
  at: number;
  signature_seq: number;
  /** The vote's position among those that its signature covers. */
  place: number | null;
}

const VOTE_COLUMNS = sql`a.epoch, a.seq, a.job_id, a.shard_id, a.shard_index, a.device, a.sha256, a.size, a.bytes, a.ended_at as at,
  a.signature_seq, a.place, a.machine_class`;

interface VotedAttempts {
  /** The `from` and `where` clauses, with the attempts table as `a`. */
  readonly attempts: RawBuilder<unknown>;
  /** The same condition for attempts whose shards share a row of `shard_chunks`. */
  readonly chunked: RawBuilder<unknown>;
}

/** Reads counted votes. */
export async function readVotes(db: Queryable, { attempts, chunked }: VotedAttempts): Promise<readonly VoteRow[]> {
  const { rows } = await sql<VoteRecord & AttachmentRecord>`
    select ${VOTE_COLUMNS}, a.attachment_sha256, a.attachment_size, a.attachment_bytes from ${attempts} and a.state = 'voted'
    union all
    select ${VOTE_COLUMNS}, null, null, null from (${chunkedAttempts(sql`${chunked} and d.state = 'voted'`)}) a
  `.execute(db);
  const signatures = await readSignatures(db, [...new Set(rows.map((row) => row.signature_seq))]);
  return rows.map((r) => {
    const signed = signatures.get(r.signature_seq);
    if (signed === undefined) throw new Error(`The signature of vote ${r.epoch}.${r.seq} is missing.`);
    const { signature, leaves, path } = signed;
    const batch = leaves !== null && r.place !== null ? { leaves, index: r.place } : path;
    const row = voteRow({ ...r, signature, batch, refusal: null });
    const { attachment_sha256: sha256, attachment_size: size, attachment_bytes: bytes } = r;
    return sha256 === null ? row : { ...row, attachment: { sha256, size }, ...(bytes && { attachmentBytes: new Uint8Array(bytes) }) };
  });
}

interface AttachmentRecord {
  attachment_sha256: string | null;
  attachment_size: number;
  attachment_bytes: Uint8Array | null;
}

export async function hasAttachments(db: Queryable, job: string): Promise<boolean> {
  const { rows } = await sql`
    select from shard_attempts where job_id = ${job} and state = 'voted' and attachment_sha256 is not null limit 1
  `.execute(db);
  return rows.length > 0;
}

interface SignatureRecord {
  seq: number;
  signature: string;
  /** The hashes of all votes of a signed batch. A vote that arrived without its batch has its Merkle `path` instead. */
  leaves: Uint8Array | null;
  path: VoteBatch | null;
}

/** Signatures are written with their votes and never change, so one exists for every vote that was read. */
async function readSignatures(db: Queryable, seqs: readonly number[]): Promise<ReadonlyMap<number, SignatureRecord>> {
  if (seqs.length === 0) return new Map();
  const { rows } = await sql<SignatureRecord>`
    select seq, signature, leaves, path from vote_signatures where seq = any(${seqs}::bigint[])
  `.execute(db);
  return new Map(rows.map((row) => [row.seq, { ...row, leaves: row.leaves && new Uint8Array(row.leaves) }]));
}

interface SignedRecord extends Omit<VoteRecord, 'signature_seq' | 'place'> {
  signature: string;
  batch: NonNullable<VoteRow['batch']> | null;
  refusal: string | null;
}

function voteRow(r: SignedRecord): VoteRow {
  return {
    fence: { epoch: r.epoch, seq: r.seq },
    job: r.job_id,
    shardId: r.shard_id,
    index: r.shard_index,
    device: r.device,
    output: { sha256: r.sha256, size: r.size },
    bytes: r.bytes && new Uint8Array(r.bytes),
    signature: r.signature,
    ...(r.batch === null ? {} : { batch: r.batch }),
    refusal: r.refusal,
    at: r.at,
    ...(r.machine_class === null ? {} : { machineClass: r.machine_class }),
  };
}

async function readRefused(db: Queryable, job: string, range: ShardRange): Promise<readonly VoteRow[]> {
  const { rows } = await sql<SignedRecord>`
    select epoch, seq, job_id, shard_id, shard_index, device, sha256, size, bytes, signature, batch, refusal, at, machine_class
    from refused_votes
    where job_id = ${job} ${inRange(sql.ref('shard_index'), range)} order by id
  `.execute(db);
  return rows.map(voteRow);
}
