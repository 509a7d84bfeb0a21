import { disputedFailure, type MachineFaultMethods } from '#store/rules/machine-faults.ts';

import { attemptsOfShard, type MemoryAttempt, type Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

const endOf = ({ endedAt }: MemoryAttempt): number => endedAt ?? 0;

export function machineFaultMethods(connection: Connection, tables: Tables): MachineFaultMethods {
  const attemptsOf = (job: string): MemoryAttempt[] =>
    (tables.jobs.get(job)?.shards ?? [])
      .flatMap((shard) => attemptsOfShard(tables, shard))
      .sort((a, b) => endOf(a) - endOf(b) || a.fence.seq - b.fence.seq);
  return {
    faultEvidence: (job) =>
      connection.read('faultEvidence', () => {
        const attempts = attemptsOf(job);
        const votes = attempts.filter(({ state }) => state === 'voted');
        return { lastResults: new Map(votes.map((vote) => [vote.device, endOf(vote)])), failures: attempts.flatMap(disputedFailure) };
      }),
    overruledFailures: (since) =>
      connection.read('overruledFailures', () => {
        const counts = [...tables.jobs.values()].flatMap(({ row: { id: job, tenant, state } }) => {
          const overruled = attemptsOf(job).filter((attempt) => attempt.doubt === 'overruled' && endOf(attempt) >= since);
          return [...Map.groupBy(overruled, ({ device }) => device)].map(([device, own]) => {
            return { device, job, tenant, isRunning: state === 'running', failures: own.length, at: Math.max(...own.map(endOf)) };
          });
        });
        return counts.sort((a, b) => b.at - a.at);
      }),
  };
}
