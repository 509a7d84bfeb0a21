import { sql } from 'kysely';

import { pathOf } from '#contract/receipts/vote-batch.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import type { AttemptUnderChange, ShardUnderChange } from '../../rules/shard-rules.ts';
import type { VoteRow } from '../../rows.ts';
import { byteas, numbers, strings } from '../arrays.ts';
import { unfold } from './chunks.ts';
import type { PostgresWorkingSet } from './read-working-set.ts';
import { insertSignatures, type SignedVote, signedVotes } from './signed-votes.ts';
import { writeAudits, writeReputations } from '../devices/reputations.ts';
import type { Tx } from '../transaction.ts';
import { chunkUpdateOf, writeChunks } from './write-chunks.ts';

/** A chunk (consecutive shards that share one row) has the id of its first shard, so none has this one. */
const NO_CHUNK = -1;

/** Writes back what a batch of changes touched, with one statement per table. A chunk whose shards are still identical stays one row. */
export async function writeWorkingSet(tx: Tx, workingSet: PostgresWorkingSet): Promise<void> {
  const signed = signedVotes(workingSet.recorded.filter((vote) => vote.refusal === null));
  const refused = workingSet.recorded.filter((vote) => vote.refusal !== null);
  const touched = workingSet.touchedChunks();
  const chunkUpdates = touched.flatMap((chunk) => chunkUpdateOf(chunk, signed) ?? []);
  writeChunks(tx, chunkUpdates, signed.size === 0 ? null : insertSignatures(signed.values()));
  const intactChunks = new Set(chunkUpdates.map(({ id }) => id));
  unfold(
    tx,
    touched.flatMap(({ id }) => (intactChunks.has(id) ? [] : id)),
  );
  const hasRow = (shardId: number): boolean => !intactChunks.has(workingSet.chunkOf(shardId)?.id ?? NO_CHUNK);
  writeShards(
    tx,
    [...workingSet.touchedShards].filter(({ id }) => hasRow(id)),
  );
  writeAttempts(
    tx,
    [...workingSet.touchedAttempts].filter(({ shardId }) => hasRow(shardId)),
    signed,
  );
  writeReputations(tx, [...workingSet.updated]);
  writeAudits(tx, workingSet.audits);
  await insertRefused(tx, refused);
}

function writeShards(tx: Tx, shards: readonly ShardUnderChange[]): void {
  if (shards.length === 0) return;
  tx.send(sql`
    update job_shards s
    set state = c.state, wanted = c.wanted, failures = c.failures, output_sha256 = c.sha256, output_size = c.size,
      core_only = c.core_only, retry_at = c.retry_at, memory_mib = coalesce(c.memory_mib, s.memory_mib)
    from unnest(
      ${numbers(shards.map((s) => s.id))}::bigint[],
      ${strings(shards.map((s) => s.state))}::text[],
      ${numbers(shards.map((s) => s.wanted))}::int[],
      ${numbers(shards.map((s) => s.failures))}::int[],
      ${strings(shards.map((s) => s.output?.sha256 ?? null))}::text[],
      ${numbers(shards.map((s) => s.output?.size ?? null))}::bigint[],
      ${strings(shards.map((s) => String(s.coreOnly)))}::boolean[],
      ${numbers(shards.map((s) => s.retryAt ?? null))}::bigint[],
      ${numbers(shards.map((s) => s.memoryMiB ?? null))}::int[]
    ) c (id, state, wanted, failures, sha256, size, core_only, retry_at, memory_mib)
    where s.id = c.id
  `);
}

/** An attempt is never updated after its vote, so the vote's fields are written once. */
function writeAttempts(tx: Tx, attempts: readonly AttemptUnderChange[], signed: ReadonlyMap<number, SignedVote>): void {
  if (attempts.length === 0) return;
  const rows = attempts.map((attempt) => ({ attempt, signed: signed.get(attempt.fence.seq) }));
  // An array of only nulls needs no escaping, so it is sent as a literal, which is faster.
  const texts = (all: (string | null)[]) => (all.some((text) => text !== null) ? all : numbers(all.map(() => null)));
  tx.send(sql`
    update shard_attempts a
    set state = c.state, ended_at = c.ended_at, reason = c.reason, signature_seq = c.signature, place = c.place, sha256 = c.sha256,
      size = c.size, bytes = c.bytes, failure = coalesce(c.failure::jsonb, a.failure), copy_of = c.copy_of, suspended_at = c.suspended_at,
      suspended_ms = c.suspended_ms, replaced_after = c.replaced_after, doubt = c.doubt,
      attachment_sha256 = c.attachment_sha256, attachment_size = c.attachment_size, attachment_bytes = c.attachment_bytes,
      used_ms = case when not c.is_reversed then a.used_ms end, lost_ms = case when not c.is_reversed then a.lost_ms end
    from unnest(
      ${numbers(attempts.map(({ fence }) => fence.epoch))}::bigint[],
      ${numbers(attempts.map(({ fence }) => fence.seq))}::bigint[],
      ${strings(attempts.map(({ state }) => state))}::text[],
      ${numbers(attempts.map(({ endedAt }) => endedAt))}::bigint[],
      ${texts(attempts.map(({ reason }) => reason))}::text[],
      ${texts(attempts.map(({ failure }) => (failure ? JSON.stringify(failure) : null)))}::text[],
      ${numbers(rows.map((row) => row.signed?.seq ?? null))}::bigint[],
      ${numbers(rows.map((row) => row.signed?.place?.index ?? null))}::smallint[],
      ${strings(rows.map((row) => row.signed?.vote.output.sha256 ?? null))}::text[],
      ${numbers(rows.map((row) => row.signed?.vote.output.size ?? null))}::bigint[],
      ${byteas(rows.map((row) => row.signed?.vote.bytes ?? null))}::bytea[],
      ${strings(rows.map((row) => row.signed?.vote.attachment?.sha256 ?? null))}::text[],
      ${numbers(rows.map((row) => row.signed?.vote.attachment?.size ?? null))}::bigint[],
      ${byteas(rows.map((row) => row.signed?.vote.attachmentBytes ?? null))}::bytea[],
      ${numbers(attempts.map(({ copyOf }) => copyOf ?? null))}::bigint[],
      ${numbers(attempts.map(({ suspendedAt }) => suspendedAt ?? null))}::bigint[],
      ${numbers(attempts.map(({ suspendedMs }) => suspendedMs ?? null))}::bigint[],
      ${numbers(attempts.map(({ replacedAfter }) => replacedAfter ?? null))}::bigint[],
      ${strings(attempts.map(({ doubt }) => doubt ?? null))}::text[],
      ${strings(attempts.map(({ reversed }) => String(reversed !== undefined)))}::boolean[]
    ) c (epoch, seq, state, ended_at, reason, failure, signature, place, sha256, size, bytes, attachment_sha256, attachment_size, attachment_bytes,
      copy_of, suspended_at, suspended_ms, replaced_after, doubt, is_reversed)
    where a.epoch = c.epoch and a.seq = c.seq
  `);
}

/** A repeated refusal is ignored. Refusals for a deleted job are dropped, because nothing would ever delete them. */
async function insertRefused(tx: Tx, refused: readonly VoteRow[]): Promise<void> {
  if (refused.length === 0) return;
  const jobs = await sql<{ id: string }>`
    select id from jobs where id = any(${[...new Set(refused.map(({ job }) => job))]}::uuid[]) for key share
  `.execute(tx);
  const existing = new Set(jobs.rows.map(({ id }) => id));
  const votes = refused.filter(({ job }) => existing.has(job));
  tx.send(sql`
    insert into refused_votes (epoch, seq, job_id, shard_id, shard_index, device, sha256, size, bytes, signature, batch, refusal, at, machine_class)
    select * from unnest(
      ${votes.map((v) => v.fence.epoch)}::bigint[],
      ${votes.map((v) => v.fence.seq)}::bigint[],
      ${votes.map((v) => v.job)}::uuid[],
      ${votes.map((v) => v.shardId)}::bigint[],
      ${votes.map((v) => v.index)}::bigint[],
      ${votes.map((v) => v.device)}::text[],
      ${votes.map((v) => v.output.sha256)}::text[],
      ${votes.map((v) => v.output.size)}::bigint[],
      ${votes.map((v) => v.bytes && Buffer.from(v.bytes))}::bytea[],
      ${votes.map((v) => v.signature)}::text[],
      ${votes.map(({ batch }) => (batch === undefined ? null : JSON.stringify(pathOf(batch, sha256))))}::json[],
      ${votes.map((v) => v.refusal)}::text[],
      ${votes.map((v) => v.at)}::bigint[],
      ${votes.map((v) => v.machineClass ?? null)}::text[]
    ) on conflict do nothing
  `);
}
