import { MAX_INLINE_STDERR_BYTES } from '#contract/api/open-jobs.ts';
import { quorumOf } from '#contract/jobs/spec/trust.ts';
import { takesShards } from '#contract/jobs/open-job.ts';

import { StaleEpoch } from '#store/store.ts';
import { type AppendedShard, type AppendMethods, OUTCOME_PAGE_BYTES, type ShardOutcome } from '#store/appended-shards.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { ShardUnderChange } from '#store/rules/shard-rules.ts';
import { takesAnyMachine } from '#store/rules/claim-rules.ts';
import { hasQuota } from './job-limits.ts';
import { FINAL } from './jobs.ts';
import { addAttempt, attemptsOfShard, holdEpochs, type MemoryJob, type Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function appendMethods(connection: Connection, tables: Tables): AppendMethods {
  const among = (job: string, indexes: readonly number[]): AppendedShard[] =>
    ascending(indexes).flatMap((index) => tables.jobs.get(job)?.appended[index] ?? []);
  return {
    appendShards: (id, epoch, inputs) =>
      connection.transaction('appendShards', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
        await tx.statement();
        await tx.lock('unbegun', [id], 'no key update');
        const job = tables.jobs.get(id);
        if (job === undefined || FINAL.has(job.row.state) || !takesShards(job.row.spec)) return null;
        const before = job.shards.length;
        if (inputs[0]?.index !== before) return before;
        const pending = { job: id, state: 'pending', wanted: quorumOf(job.row.spec), failures: 0, output: null, coreOnly: false } as const;
        const shards = inputs.map(({ index }): ShardUnderChange => ({ id: (tables.shardIds += 1), index, ...pending }));
        for (const shard of shards) tx.put(tables.shards, shard.id, shard);
        tx.set<MemoryJob>(job, { shards: [...job.shards, ...shards], appended: [...job.appended, ...structuredClone(inputs)] });
        return before + shards.length;
      }),
    appendLeased: ({ job: id, epoch, shard: input }, device, at) =>
      connection
        .transaction('appendLeased', async (tx) => {
          const [partition, { index }] = [partitionOf(id), input];
          await holdEpochs(tx, tables, [[partition, epoch]]);
          await tx.statement();
          await tx.lock('unbegun', [id], 'no key update');
          await tx.lock('job', [id], 'share');
          const job = tables.jobs.get(id);
          if (job?.row.state !== 'running' || job.shards.length !== index || job.started !== index) return null;
          const { spec } = job.row;
          if (!takesShards(spec) || quorumOf(spec) !== 1 || !takesAnyMachine(spec) || hasQuota(tables, job.row)) return null;
          const leased = { state: 'leased', wanted: 0, failures: 0, output: null, coreOnly: false } as const;
          const shard: ShardUnderChange = { id: (tables.shardIds += 1), job: id, index, ...leased };
          const lease = { fence: { epoch, seq: (tables.fences += 1) }, job: id, shardId: shard.id, index, device };
          tx.put(tables.shards, shard.id, shard);
          tx.set<MemoryJob>(job, {
            shards: [...job.shards, shard],
            appended: [...job.appended, structuredClone(input)],
            started: index + 1,
          });
          addAttempt(tx, tables, { ...lease, state: 'leased', leasedAt: at, endedAt: null, reason: null });
          return { ...lease, partition };
        })
        .catch((error: unknown) => (error instanceof StaleEpoch ? null : Promise.reject(error))),
    closeJob: (id, epoch, count) =>
      connection.transaction('closeJob', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
        await tx.statement();
        await tx.lock('unbegun', [id], 'no key update');
        await tx.lock('job', [id], 'no key update');
        const job = tables.jobs.get(id);
        if (job?.row.spec.open === undefined || FINAL.has(job.row.state) || job.shards.length !== count) return false;
        tx.set<MemoryJob>(job, { row: { ...job.row, spec: { ...job.row.spec, shards: { count } } } });
        return true;
      }),
    appendedShards: (job, indexes) => connection.read('appendedShards', () => structuredClone(among(job, indexes))),
    appendedDigests: (job, indexes) =>
      connection.read('appendedDigests', () => new Map(among(job, indexes).map(({ index, digest }) => [index, digest]))),
    shardOutcomes: (id, indexes) =>
      connection.read('shardOutcomes', () => {
        const job = tables.jobs.get(id);
        let bytes = 0;
        return ascending(indexes)
          .flatMap((index) => (job && outcomeOf(tables, job, index)) ?? [])
          .filter(({ stderr }) => (bytes += stderr.length) - stderr.length < OUTCOME_PAGE_BYTES);
      }),
  };
}

function ascending(indexes: readonly number[]): number[] {
  return [...new Set(indexes)].sort((a, b) => a - b);
}

function outcomeOf(tables: Tables, job: MemoryJob, index: number): ShardOutcome | undefined {
  const shard = job.shards[index];
  if (shard === undefined) return undefined;
  const { output } = shard;
  const voteOf = (device: string) => tables.voters.get(`${shard.id} ${device}`);
  const attempt = attemptsOfShard(tables, shard).findLast(({ state, device }) =>
    shard.state === 'failed' ? state === 'failed' : state === 'voted' && voteOf(device)?.output.sha256 === output?.sha256,
  );
  if (attempt === undefined) return undefined;
  const { device, reason, failure, fence } = attempt;
  const { exitCode = null, seconds = null } = job.reports.get(fence.seq) ?? {};
  const chunks = job.logs.filter((log) => log.attempt === fence.seq && log.stream === 'stderr').sort((a, b) => a.offset - b.offset);
  const stderrSize = Math.max(0, ...chunks.map(({ offset, bytes }) => offset + bytes.length));
  const stderr = Buffer.concat(
    chunks.map(({ offset, bytes }) => bytes.subarray(Math.max(0, stderrSize - MAX_INLINE_STDERR_BYTES - offset))),
  );
  const bytes = output === null ? null : (voteOf(device)?.bytes ?? null);
  return {
    index,
    output,
    bytes,
    reason,
    ...(failure && { failure }),
    device,
    deviceName: tables.devices.get(device)?.row.name ?? null,
    exitCode,
    seconds,
    stderr,
    stderrSize,
  };
}
