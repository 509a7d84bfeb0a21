import { sql } from 'kysely';

import type { JobState } from '#contract/jobs/job-states.ts';

import { fencesOf } from '../../rules/fences-of.ts';
import type { AttemptUnderChange, WorkingSet, ShardUnderChange } from '../../rules/shard-rules.ts';
import type { ReputationUnderChange } from '../../rules/reputation-rules.ts';
import type { VoteRow } from '../../rows.ts';
import type { Change } from '../../changes.ts';
import { numbers, strings } from '../arrays.ts';
import { type ChunkUnderChange, lockChunks } from './lock-chunks.ts';
import { type AttemptRecord, interruptionsOf, shardColumns, type ShardRecord, shardRow } from '../rows.ts';
import { type AuditChange, lockReputations } from '../devices/reputations.ts';
import type { Tx } from '../transaction.ts';

/** The rows that a batch of changes reads, with a record of those that must be written back. */
export interface PostgresWorkingSet extends WorkingSet {
  /** The chunk that contains the shard, if the shard has no row of its own. */
  chunkOf(shardId: number): ChunkUnderChange | undefined;
  touchedChunks(): readonly ChunkUnderChange[];
  readonly touchedShards: ReadonlySet<ShardUnderChange>;
  readonly touchedAttempts: ReadonlySet<AttemptUnderChange>;
  readonly recorded: readonly VoteRow[];
  readonly updated: ReadonlySet<ReputationUnderChange>;
  readonly audits: readonly AuditChange[];
}

/** Locks the shards of these changes, chunks first, and then reads everything that the changes may depend on. */
export async function readWorkingSet(tx: Tx, changes: readonly Change[]): Promise<PostgresWorkingSet> {
  const chunks = new Map<number, ChunkUnderChange>();
  const shards = new Map<number, ShardUnderChange>();
  const attempts = new Map<number, AttemptUnderChange>();
  for (const chunk of await lockChunks(tx, changes)) {
    for (const shard of chunk.shards) {
      chunks.set(shard.id, chunk);
      shards.set(shard.id, shard);
    }
    for (const device of chunk.devices) for (const attempt of device.attempts) attempts.set(attempt.fence.seq, attempt);
  }
  const withRows = await lockShards(
    tx,
    changes.filter((change) => !isLoaded(change, shards, attempts)),
  );
  for (const shard of withRows) shards.set(shard.id, shard);
  await markSealed(tx, shards);
  const voters = await readAttempts(
    tx,
    withRows.map(({ id }) => id),
    attempts,
  );
  const ofShards = Map.groupBy(attempts.values(), ({ shardId }) => shardId);
  const reputations = await lockReputations(tx, changes);
  const touchedShards = new Set<ShardUnderChange>();
  const updated = new Set<ReputationUnderChange>();
  const audits: AuditChange[] = [];
  const touchedAttempts = new Set<AttemptUnderChange>();
  const recorded: VoteRow[] = [];

  function votersOf(shardId: number): Set<string> {
    let known = voters.get(shardId);
    if (known === undefined) {
      known = new Set(chunks.get(shardId)?.devices.flatMap(({ device, voted }) => (voted === null ? [] : device)));
      voters.set(shardId, known);
    }
    return known;
  }

  return {
    shard: (id) => shards.get(id),
    attempt(fence) {
      const attempt = attempts.get(fence.seq);
      return attempt?.fence.epoch === fence.epoch ? attempt : undefined;
    },
    attemptsOf: (shardId) => ofShards.get(shardId) ?? [],
    voters: votersOf,
    chunkOf: (shardId) => chunks.get(shardId),
    touchedChunks: () => [...new Set(Array.from(touchedShards, ({ id }) => chunks.get(id) ?? []).flat())],
    touch: (shard, attempt) => {
      touchedShards.add(shard);
      if (attempt !== null) touchedAttempts.add(attempt);
    },
    record: (vote) => {
      recorded.push(vote);
      if (vote.refusal === null) votersOf(vote.shardId).add(vote.device);
    },
    reputation: (device, app) => {
      const reputation = reputations.get(`${app} ${device}`);
      if (reputation === undefined) throw new Error(`The reputation of ${device} was not locked.`);
      updated.add(reputation);
      return reputation;
    },
    audit: ({ id: shardId, job, index }, change) => void audits.push({ shardId, job, index, change }),
    touchedShards,
    touchedAttempts,
    recorded,
    updated,
    audits,
  };
}

/** Whether the change refers to a shard that is already loaded. */
function isLoaded(change: Change, shards: ReadonlyMap<number, unknown>, attempts: ReadonlyMap<number, unknown>): boolean {
  if (change.type === 'vote') return shards.has(change.vote.shardId);
  if ('shardId' in change) return shards.has(change.shardId);
  return attempts.has('fence' in change ? change.fence.seq : change.vote.fence.seq);
}

/** A vote names its shard. If that is not its attempt's shard, the attempt is not found and nothing changes. */
async function lockShards(tx: Tx, changes: readonly Change[]): Promise<readonly ShardUnderChange[]> {
  if (changes.length === 0) return [];
  const known = changes.flatMap((change) => (change.type === 'vote' ? change.vote.shardId : 'shardId' in change ? change.shardId : []));
  const fences = fencesOf(changes.filter((change) => change.type !== 'vote'));
  const others = sql`|| array(select a.shard_id from shard_attempts a where (a.epoch, a.seq) in (
    select * from unnest(${numbers(fences.map((f) => f.epoch))}::bigint[], ${numbers(fences.map((f) => f.seq))}::bigint[])))`;
  const { rows } = await sql<ShardRecord & { job_id: string }>`
    select ${shardColumns()}, s.job_id from job_shards s
    where s.id = any(${numbers(known)}::bigint[] ${fences.length === 0 ? sql`` : others})
    order by s.id for no key update
  `.execute(tx);
  return rows.map((row) => ({ ...shardRow(row), job: row.job_id }));
}

/**
 * Marks accepted shards as sealed if their job is done. Sealing locks the shards, so a statement after our own lock sees it. The shards of
 * a deleted job remain for a while, and are treated as missing.
 */
async function markSealed(tx: Tx, shards: Map<number, ShardUnderChange>): Promise<void> {
  const accepted = [...shards.values()].filter(({ state }) => state === 'provisional');
  if (accepted.length === 0) return;
  const { rows } = await sql<{ id: string; state: JobState }>`
    select id, state from jobs where id = any(${strings([...new Set(accepted.map(({ job }) => job))])}::uuid[])
  `.execute(tx);
  const states = new Map(rows.map(({ id, state }) => [id, state]));
  for (const shard of accepted) {
    const state = states.get(shard.job);
    if (state === undefined) shards.delete(shard.id);
    else if (state === 'done') shard.state = 'sealed';
  }
}

interface CountedRecord extends Omit<AttemptRecord, 'job_id' | 'shard_index' | 'failure' | 'machine_class'> {
  queued: boolean;
  used_ms: number | null;
  lost_ms: number | null;
  replaced_after: number | null;
}

/** Adds the attempts of these shards to `attempts`. Returns the devices with a counted vote, by shard. */
async function readAttempts(
  tx: Tx,
  shardIds: readonly number[],
  attempts: Map<number, AttemptUnderChange>,
): Promise<Map<number, Set<string>>> {
  const voters = new Map(shardIds.map((id) => [id, new Set<string>()]));
  if (shardIds.length === 0) return voters;
  // The lateral join forces one index lookup per shard. With stale statistics the planner would scan the whole table.
  const { rows } = await sql<CountedRecord>`
    select a.* from unnest(${numbers(shardIds)}::bigint[]) shard (id) cross join lateral (
      select epoch, seq, shard_id, device, state, ended_at, reason, leased_at, queued, used_ms, lost_ms,
        copy_of, suspended_at, suspended_ms, replaced_after, doubt
      from shard_attempts where shard_id = shard.id offset 0
    ) a
  `.execute(tx);
  for (const { epoch, seq, shard_id: shardId, device, state, ended_at: endedAt, reason, leased_at: leasedAt, queued, ...rest } of rows) {
    const counted = { usedMs: rest.used_ms ?? 0, lostMs: rest.lost_ms ?? 0 };
    const interruptions = { ...interruptionsOf(rest), replacedAfter: rest.replaced_after ?? undefined };
    attempts.set(seq, { fence: { epoch, seq }, shardId, device, state, endedAt, reason, leasedAt, queued, counted, ...interruptions });
    if (state === 'voted') voters.get(shardId)?.add(device);
  }
  return voters;
}
