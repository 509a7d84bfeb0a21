import type { ReputationRow } from '#store/rows.ts';
import { type DifferingVotes, MAX_SCANNED_VOTES, type TrustQueries } from '#store/trust-queries.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

const compare = (a: string, b: string): number => (a < b ? -1 : Number(a > b));
const beliefOf = ({ a, b }: ReputationRow): number => a / (a + b);

export function trustQueries(connection: Connection, tables: Tables): TrustQueries {
  return {
    listReputations: (apps, limit) =>
      connection.read('listReputations', () => {
        const rows = [...tables.reputations.values()].filter(({ app }) => apps?.includes(app) ?? true);
        rows.sort(
          (x, y) =>
            Number(x.quarantine === null) - Number(y.quarantine === null) ||
            y.strikes - x.strikes ||
            beliefOf(x) - beliefOf(y) ||
            compare(x.device, y.device) ||
            compare(x.app, y.app),
        );
        const quarantines = rows.filter(({ quarantine }) => quarantine !== null).length;
        return { rows: rows.slice(0, limit).map((row) => ({ ...row })), total: rows.length, quarantines };
      }),

    listDifferingVotes: (jobs, limit) =>
      connection.read('listDifferingVotes', () => {
        const scanned = jobs
          .flatMap((job) => (tables.jobs.get(job)?.votes ?? []).filter(({ refusal }) => refusal === null).sort((a, b) => a.index - b.index))
          .slice(0, MAX_SCANNED_VOTES);
        return [...Map.groupBy(scanned, ({ shardId }) => shardId).values()]
          .flatMap((all): DifferingVotes | [] => {
            const [first] = all;
            if (first === undefined || all.every(({ output }) => output.sha256 === first.output.sha256)) return [];
            const votes = all.map(({ device, output }) => ({ device, output: output.sha256 })).sort((a, b) => compare(a.device, b.device));
            return { job: first.job, index: first.index, accepted: tables.shards.get(first.shardId)?.output?.sha256 ?? null, votes };
          })
          .slice(0, limit);
      }),

    listShardAudits: (jobs, limit) =>
      connection.read('listShardAudits', () =>
        [...tables.audits.values()]
          .flatMap((ofShard) => ofShard.toReversed())
          .filter(({ job }) => jobs.includes(job))
          .sort((a, b) => b.openedAt - a.openedAt || a.index - b.index)
          .slice(0, limit)
          .map((audit) => ({ ...audit })),
      ),

    listAuditedCompletions: (tenant, limit) =>
      connection.read('listAuditedCompletions', () =>
        [...tables.answers.values()]
          .filter((row) => (tenant ?? row.tenant) === row.tenant)
          .sort((a, b) => b.at - a.at || compare(a.id, b.id))
          .flatMap(({ id, modelName, device, finding }) => (finding === null ? [] : { id, modelName, device, finding }))
          .slice(0, limit),
      ),
  };
}
