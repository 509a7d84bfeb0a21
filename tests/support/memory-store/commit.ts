import { fenceText } from '#contract/primitives.ts';

import { fencesOf } from '#store/rules/fences-of.ts';
import { adoptingJobs, applyChange, type AttemptUnderChange, type WorkingSet, type ShardUnderChange } from '#store/rules/shard-rules.ts';
import type { VoteRow } from '#store/rows.ts';
import { type Change, type Outcome, reportsOf } from '#store/changes.ts';
import { writeReports } from './attempt-reports.ts';
import { auditsUnderChange, lockReputations } from './reputations.ts';
import { holdEpochs, type Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';
import { countEnded } from './usage-totals.ts';

/** Mirrors `postgres/commit.ts` statement by statement: lock partitions, lock shards in id order, read, apply, write back. */
export function commit(connection: Connection, tables: Tables, changes: readonly Change[]): Promise<readonly Outcome[]> {
  if (changes.length === 0) return Promise.resolve([]);
  return connection.transaction('commit', async (tx) => {
    await holdEpochs(
      tx,
      tables,
      changes.map(({ partition, epoch }) => [partition, epoch] as const),
    );
    await writeReports(tx, tables, reportsOf(changes));
    const workingSet = await readWorkingSet(tx, tables, changes);
    const outcomes = changes.map((change) => applyChange(workingSet, change));
    await writeWorkingSet(tx, tables, workingSet);
    const tenants = adoptingJobs(workingSet, workingSet.touchedAttempts).flatMap((job) => tables.jobs.get(job)?.row.tenant ?? []);
    if (tenants.length > 0) await tx.lock('tenant', [...new Set(tenants)].sort(), 'no key update');
    return outcomes;
  });
}

interface MemoryWorkingSet extends WorkingSet {
  readonly touchedShards: ReadonlySet<ShardUnderChange>;
  readonly touchedAttempts: ReadonlySet<AttemptUnderChange>;
  readonly recorded: readonly VoteRow[];
  writeReputations(): void;
}

/** Returns copies of the rows, so that the changes become visible only at the commit. */
async function readWorkingSet(tx: Transaction, tables: Tables, changes: readonly Change[]): Promise<MemoryWorkingSet> {
  const fences = fencesOf(changes);
  await tx.statement();
  const ids = new Set<number>(changes.flatMap((change) => ('shardId' in change ? [change.shardId] : [])));
  for (const fence of fences) {
    const attempt = tables.attempts.get(fenceText(fence));
    if (attempt !== undefined) ids.add(attempt.shardId);
  }
  const shards = await lockShards(
    tx,
    tables,
    [...ids].sort((a, b) => a - b),
  );

  await tx.statement();
  // The accepted shards of a deleted job remain for a while, and are treated as missing.
  for (const { id, state, job } of shards.values())
    if ((state === 'provisional' || state === 'sealed') && !tables.jobs.has(job)) shards.delete(id);
  const attempts = new Map<string, AttemptUnderChange>();
  for (const attempt of [...shards.keys()].flatMap((id) => tables.attemptsOfShard.get(id) ?? []))
    attempts.set(fenceText(attempt.fence), { ...attempt, ...tables.attemptUsage.get(fenceText(attempt.fence)) });
  const ofShards = Map.groupBy(attempts.values(), ({ shardId }) => shardId);

  await tx.statement();
  const voters = new Map<number, Set<string>>();
  for (const id of shards.keys()) {
    const attempted = (tables.attemptsOfShard.get(id) ?? []).map(({ device }) => device);
    voters.set(id, new Set(attempted.filter((device) => tables.voters.has(`${id} ${device}`))));
  }

  const reputations = await lockReputations(tx, tables, changes);
  const touchedShards = new Set<ShardUnderChange>();
  const touchedAttempts = new Set<AttemptUnderChange>();
  const recorded: VoteRow[] = [];
  return {
    shard: (id) => shards.get(id),
    attempt: (fence) => attempts.get(fenceText(fence)),
    attemptsOf: (shardId) => ofShards.get(shardId) ?? [],
    voters: (shardId) => voters.get(shardId) ?? new Set(),
    reputation: (device, app, at) => reputations.reputation(device, app, at),
    writeReputations: () => reputations.write(),
    audit: auditsUnderChange(tx, tables),
    touch: (shard, attempt) => {
      touchedShards.add(shard);
      if (attempt !== null) touchedAttempts.add(attempt);
    },
    record: (vote) => {
      recorded.push(vote);
      if (vote.refusal === null) voters.get(vote.shardId)?.add(vote.device);
    },
    touchedShards,
    touchedAttempts,
    recorded,
  };
}

async function lockShards(tx: Transaction, tables: Tables, ids: readonly number[]): Promise<Map<number, ShardUnderChange>> {
  const copies = new Map<number, ShardUnderChange>();
  for (const id of ids) {
    await tx.lock('shard', [id], 'no key update');
    const shard = tables.shards.get(id);
    if (shard !== undefined) copies.set(id, { ...shard });
  }
  return copies;
}

async function writeWorkingSet(tx: Transaction, tables: Tables, workingSet: MemoryWorkingSet): Promise<void> {
  const { touchedShards, touchedAttempts, recorded } = workingSet;
  workingSet.writeReputations();
  if (touchedShards.size > 0) {
    await tx.statement();
    for (const { id, state, wanted, failures, output, coreOnly, retryAt, memoryMiB } of touchedShards) {
      await tx.lock('shard', [id], 'no key update');
      const row = tables.shards.get(id);
      if (row !== undefined) tx.set(row, { state, wanted, failures, output, coreOnly, retryAt, memoryMiB: memoryMiB ?? row.memoryMiB });
    }
  }
  if (touchedAttempts.size > 0) {
    await tx.statement();
    for (const attempt of touchedAttempts) {
      const { fence, state, endedAt, reason, failure, copyOf, suspendedAt, suspendedMs, queued, counted, replacedAfter } = attempt;
      await tx.lock('attempt', [fenceText(fence)], 'no key update');
      const row = tables.attempts.get(fenceText(fence));
      if (row !== undefined)
        tx.set(row, { state, endedAt, reason, copyOf, suspendedAt, suspendedMs, doubt: attempt.doubt, ...(failure && { failure }) });
      tx.put(tables.attemptUsage, fenceText(fence), { queued, counted, replacedAfter });
      countEnded(tx, tables, attempt);
    }
  }
  const counted = recorded.filter((vote) => vote.refusal === null);
  const refused = recorded.filter((vote) => vote.refusal !== null);
  if (counted.length > 0) {
    await tx.statement();
    for (const vote of counted) await insertVote(tx, tables, vote);
  }
  if (refused.length > 0) {
    await tx.statement();
    const jobs = new Set(refused.map(({ job }) => job).filter((job) => tables.jobs.has(job)));
    await tx.lock('job', jobs, 'key share');
    const existing = refused.filter(({ job }) => jobs.has(job) && tables.jobs.has(job));
    await tx.statement();
    const named = new Map(existing.map((vote) => [`${fenceText(vote.fence)} ${vote.signature} ${vote.at}`, vote]));
    for (const [name, vote] of named) await insertRefusal(tx, tables, name, vote);
  }
}

/** Models the unique index: a second counted vote of one device on a shard is a bug, and aborts the transaction. */
async function insertVote(tx: Transaction, tables: Tables, vote: VoteRow): Promise<void> {
  const voter = `${vote.shardId} ${vote.device}`;
  await tx.lock('voter', [voter], 'update');
  if (tables.voters.has(voter)) throw new Error(`duplicate key: ${vote.device} has a counting vote on shard ${vote.shardId}.`);
  tx.put(tables.voters, voter, vote);
  // A counted vote is stored with its attempt, so it has the attempt's machine class.
  const { machineClass: _claimed, ...fields } = vote;
  const machineClass = tables.attempts.get(fenceText(vote.fence))?.machineClass;
  keep(tx, tables, machineClass === undefined ? fields : { ...fields, machineClass });
}

/** `on conflict do nothing` */
async function insertRefusal(tx: Transaction, tables: Tables, name: string, vote: VoteRow): Promise<void> {
  await tx.lock('refusal', [name], 'update');
  if (tables.refusals.has(name)) return;
  tx.put(tables.refusals, name, vote);
  keep(tx, tables, vote);
}

function keep(tx: Transaction, tables: Tables, vote: VoteRow): void {
  const votes = tables.jobs.get(vote.job)?.votes;
  if (votes !== undefined) tx.append(votes, { ...vote, bytes: vote.bytes && new Uint8Array(vote.bytes) });
}
