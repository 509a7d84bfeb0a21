import { personName } from '#contract/api/person.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { commandHashOf, type ReuseMethods } from '#store/reused-shards.ts';
import type { ShardUnderChange } from '#store/rules/shard-rules.ts';
import { bySubmission, FINAL } from './jobs.ts';
import { holdEpochs, type MemoryJob, type Tables } from './tables.ts';
import type { Connection } from './transaction.ts';
import { copiedRecords } from './watch-records.ts';

export function reuseMethods(connection: Connection, tables: Tables): ReuseMethods {
  return {
    finishedJobsOf: ({ tenant, name }, command, limit) =>
      connection.read('finishedJobsOf', () =>
        [...tables.jobs.values()]
          .filter(({ row }) => row.tenant === tenant && FINAL.has(row.state) && commandHashOf(row.spec) === command)
          .filter(({ row }) => personName(row.submittedBy) === personName(name) || tables.tenantPolicies.get(tenant)?.shareWork)
          .sort((a, b) => bySubmission(b, a))
          .slice(0, limit)
          .map(({ row }) => row.id),
      ),
    reuseShards: (id, epoch, spec, shards) =>
      connection.transaction('reuseShards', async (tx) => {
        await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
        await tx.statement();
        await tx.lock('job', [id], 'no key update');
        const job = tables.jobs.get(id);
        if (job?.row.state !== 'queued' || job.row.spec.reusedShards !== undefined) return false;
        const reused = shards.flatMap(({ votes }) => structuredClone(votes)).sort((a, b) => a.index - b.index);
        tx.set<MemoryJob>(job, { row: { ...job.row, spec: structuredClone(spec) }, reused, reports: copiedRecords(tables, shards) });
        for (const { index, output, decided } of shards) {
          const shard = job.shards[index];
          if (shard !== undefined) tx.set<ShardUnderChange>(shard, { state: 'provisional', wanted: 0, output, decided });
        }
        return true;
      }),
    reusedVotes: (job, range) =>
      connection.read('reusedVotes', () => {
        const { from, to } = typeof range === 'number' ? { from: range, to: range + 1 } : (range ?? { from: 0, to: Infinity });
        return (tables.jobs.get(job)?.reused ?? []).filter(({ index }) => index >= from && index < to);
      }),
  };
}
